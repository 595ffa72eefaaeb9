"""The connectors that need no entry point. No package can take their names."""

from rainband.connectors.description import Connector, Option
from rainband.connectors.traits import Traits, always, if_url_is_postgres, unless_driver_parses, unless_url_is_other
from rainband.connectors.value_forms import EXACT, IN_DIGITS, IN_POSTGRES

SECRET = Option("Or a secret with the address", "For an address with a password: a file in the folder of `--secrets`.")
TOKEN = Option(
    "Secret", "The name of a secret with a bearer token. Without an address above, it must contain the address."
)
POSTGRES = Option("Address", "Such as `postgresql://ann@localhost/shop`.")
SQLITE = Option("Database file", "`sqlite:///` followed by its absolute path, such as `sqlite:////data/shop.db`.")
DATABASE = Option("Address", "Such as `mysql://ann@localhost/shop`.")
READ_TABLE = Option("Table", "Its columns, their types and its key are taken from the database.")
WRITTEN_TABLE = Option("Table", "It is created if it is missing.")
BROKERS = Option("Brokers", "Such as `localhost:9092`. Separate multiple entries with commas.")
MESSAGES = Option("Format", "Each message is a JSON object, unless you choose another format.")
MQTT = Option("Address", "Such as `mqtt://localhost`.")
REDIS = {"url": Option("Address", "Such as `redis://localhost/0`."), "secret": SECRET, "stream": Option("Stream")}
RABBITMQ = {"url": Option("Address", "Such as `amqp://localhost`."), "secret": SECRET, "queue": Option("Queue")}

BUILT_IN = {
    "file": Connector(
        title="File",
        description="Reads CSV, JSON, Parquet or text, from a disk or a bucket.",
        sink_description="Writes the rows to files in a folder.",
        spout="rainband.sources:FileSpout",
        sink="rainband.sinks:FileSink",
        for_sink={"path": "folder"},
        value_form=EXACT,
        _traits=Traits(reads_files=True),
        source_options={
            "path": Option(
                "File",
                "A file, a folder, a pattern such as `core/logs/*.csv`, or an address such as `s3://bucket/day`.",
            ),
            "follow": Option("Keep reading new lines and files", "Otherwise the source ends with the last file."),
        },
        sink_options={
            "path": Option("Folder", "An absolute path, or an address such as `s3://bucket/results`."),
            "format": Option("Format", "JSON Lines, unless you choose another."),
        },
    ),
    "kafka": Connector(
        title="Kafka",
        description="Reads messages from a topic.",
        sink_description="Writes each row as a message to a topic.",
        spout="rainband.sources:KafkaSpout",
        sink="rainband.sinks:KafkaSink",
        named="topic",
        takes_deletions=True,
        value_form=EXACT,
        _traits=Traits(has_message_keys=True, collects_batches=True),
        source_options={
            "servers": BROKERS,
            "topic": Option("Topic"),
            "format": MESSAGES,
            "start": Option(
                "Begin at",
                "`earliest`, `latest`, or the `committed` offsets of a group. It applies only to the first start.",
            ),
        },
        sink_options={"servers": BROKERS, "topic": Option("Topic"), "format": MESSAGES},
    ),
    "postgres": Connector(
        title="PostgreSQL",
        description="Reads a table once, to look rows up in it. Later changes are not seen.",
        sink_description="Writes rows to a table.",
        sink="rainband.sinks:SqlSink",
        table="rainband.tables:SqlTable",
        named="table",
        takes_deletions=True,
        json_form="either",
        is_database=True,
        value_form=IN_POSTGRES,
        _traits=Traits(store="database", has_infinity=unless_url_is_other, gives_json_as_text=unless_driver_parses),
        source_options={"url": POSTGRES, "secret": SECRET, "table": READ_TABLE},
        sink_options={"url": POSTGRES, "secret": SECRET, "table": WRITTEN_TABLE},
    ),
    "sqlite": Connector(
        title="SQLite",
        description="Reads a table in a database file once, to look rows up in it.",
        sink_description="Writes rows to a table in a database file. It needs no server.",
        sink="rainband.sinks:SqlSink",
        table="rainband.tables:SqlTable",
        named="table",
        takes_deletions=True,
        json_form="either",
        is_database=True,
        value_form=IN_DIGITS,
        _traits=Traits(store="database", gives_json_as_text=unless_driver_parses),
        source_options={"url": SQLITE, "table": READ_TABLE},
        sink_options={"url": SQLITE, "table": WRITTEN_TABLE},
    ),
    "postgres-changes": Connector(
        title="PostgreSQL changes",
        description="Follows a table: its rows, and then each insert, update and delete.",
        spout="rainband.sources:PostgresChanges",
        named="table",
        defaults={"fetch_unchanged": True},
        gives_changes=True,
        has_schema=True,
        json_form="either",
        _traits=Traits(gives_json_as_text=unless_driver_parses, reads_log=True, fetches_unchanged=True),
        source_options={
            "url": Option(
                "Address",
                "Such as `postgresql://ann@localhost/shop`. The server must allow logical replication.",
            ),
            "secret": SECRET,
            "table": READ_TABLE,
        },
    ),
    "sql": Connector(
        title="Any database",
        description="Runs a query on MariaDB, PostgreSQL or SQLite: once, or repeatedly for new rows.",
        sink_description="Writes rows to a table in MariaDB, or any database that SQLAlchemy supports.",
        spout="rainband.sources:SqlSpout",
        sink="rainband.sinks:SqlSink",
        table="rainband.tables:SqlTable",
        named="table",
        takes_deletions=True,
        has_schema=True,
        json_form="either",
        value_form=IN_POSTGRES,
        _traits=Traits(store="database", has_infinity=if_url_is_postgres, gives_json_as_text=unless_driver_parses),
        source_options={
            "url": DATABASE,
            "secret": SECRET,
            "query": Option("Query", "Such as `SELECT * FROM orders`."),
            "growing": Option(
                "Increasing column", "With an id or a time here, it keeps polling for newer rows. Deletes are not seen."
            ),
        },
        sink_options={"url": DATABASE, "secret": SECRET, "table": WRITTEN_TABLE},
    ),
    "redis": Connector(
        title="Redis",
        description="Reads a stream, or looks up hashes.",
        sink_description="Adds the rows to a stream, or with a key keeps them as hashes.",
        spout="rainband.sources:RedisStreamSpout",
        sink="rainband.sinks:RedisSink",
        table="rainband.tables:RedisTable",
        named="stream",
        for_sink={"stream": "name"},
        takes_deletions=True,
        needs_key=True,
        json_form="either",
        value_form=IN_DIGITS,
        _traits=Traits(store="cells", gives_json_as_text=always),
        source_options=REDIS,
        sink_options=REDIS,
    ),
    "rabbitmq": Connector(
        title="RabbitMQ",
        description="Reads messages from a queue.",
        sink_description="Publishes each row as a message.",
        spout="rainband.sources:RabbitSpout",
        sink="rainband.sinks:RabbitSink",
        named="queue",
        value_form=EXACT,
        source_options=RABBITMQ,
        sink_options=RABBITMQ,
    ),
    "mqtt": Connector(
        title="MQTT",
        description="Subscribes to topics on a broker.",
        sink_description="Publishes each row to a topic.",
        spout="rainband.sources:MqttSpout",
        sink="rainband.sinks:MqttSink",
        named="topic",
        value_form=EXACT,
        source_options={
            "url": MQTT,
            "secret": SECRET,
            "topic": Option("Topic", "It may have the wildcards `+` and `#`."),
        },
        sink_options={
            "url": MQTT,
            "secret": SECRET,
            "topic": Option("Topic", "`{name}` stands for the value of a column."),
        },
    ),
    "webhook": Connector(
        title="Webhook",
        description="Receives rows that other programs send by HTTP POST.",
        spout="rainband.sources:WebhookSpout",
        source_options={
            "port": Option("Port"),
            "host": Option("Listen on", "Any address but loopback needs a secret."),
            "secret": Option("Secret", "The name of a secret with the token that senders must present."),
        },
    ),
    "socket": Connector(
        title="Socket",
        description="Reads the lines that a TCP server sends.",
        spout="rainband.sources:SocketSpout",
        source_options={"host": Option("Host"), "port": Option("Port"), "format": Option("Format")},
    ),
    "sse": Connector(
        title="Server-sent events",
        description="Reads the event stream of a web server.",
        spout="rainband.sources:SseSpout",
        source_options={"url": Option("Address", "Such as `https://host/events`."), "secret": TOKEN},
    ),
    "websocket": Connector(
        title="WebSocket",
        description="Reads messages from a WebSocket server.",
        spout="rainband.sources:WebSocketSpout",
        source_options={
            "url": Option("Address", "Such as `wss://host/feed`."),
            "send": Option("First message", "It is sent on each new connection, for example to subscribe."),
            "secret": TOKEN,
        },
    ),
    "http": Connector(
        title="HTTP",
        description="Posts the rows to a web server, in batches.",
        sink="rainband.sinks:HttpSink",
        value_form=EXACT,
        sink_options={"url": Option("Address", "Such as `https://host/rows`."), "secret": TOKEN},
    ),
    "print": Connector(
        title="Print",
        description="Prints the rows to the worker's log.",
        sink="rainband.sinks:PrintSink",
        value_form=EXACT,
    ),
}
