"""The labels and the help of the options that a connector does not describe itself, and the groups of the menu."""

from __future__ import annotations

from rainband.connectors.description import Option

# In the order of the menu. Any other connector is among the databases if it has tables, and else under "Others".
GROUPS = {
    "Try it out": ("generated", "print"),
    "Files": ("file", "iceberg", "delta"),
    "Databases": ("postgres-changes", "mysql-changes", "postgres", "sqlite", "sql", "mongodb", "redis"),
    "Search": ("opensearch", "elasticsearch"),
    "Topics and queues": ("kafka", "kinesis", "sqs", "pubsub", "pulsar", "rabbitmq", "stomp", "mqtt", "nats"),
    "Network": ("webhook", "http", "sse", "websocket", "socket"),
    "Others": (),
}
UNITS = {"s": "seconds", "ms": "milliseconds"}

# fmt: off
# These mean the same for every connector.
SHARED = {
    "url": Option("Address"),
    "secret": Option("Secret", "The name of a file in the `--secrets` folder. Passwords are never stored in the flow."),
    "format": Option("Format"),
    "metadata": Option("Metadata", "Add each as a column too."),
    "tls": Option("TLS files", "Paths on the worker hosts, one per line: `ca=`, `cert=` and `key=`."),
    "cache_s": Option("Look up by key and cache for (seconds)", "For a large or updating table."),
    "cache_rows": Option("Maximum cached lookups"),
    "batch_s": Option("Batch interval (seconds)", "A shorter interval lowers latency but uses more CPU."),
    "batch_rows": Option("Maximum batch size (rows)"),
    "idle_s": Option("Idle after (seconds)", "An idle source no longer holds back the watermark."),
    "outage_hold_s": Option("Wait for an outage (seconds)", "By default, results wait until the source is back."),
    "ttl_s": Option("Rows expire after (seconds)", "Each row is deleted this long after its event time."),
    "delete_if": Option("Delete marker", "A row with these values deletes the row with its key."),
    "op_field": Option("Operation column", "If you name one, such as `op`, an updating result is written "
                       "as a changelog of `insert` and `delete` rows."),
    "delivery": Option("Delivery", "With `at-least-once`, rows are written sooner, but a crash may duplicate them."),
    "parallelism": Option("Parallelism", "The number of parallel tasks."),
    "state_name": Option("State name", "A running flow keeps its state and positions under this name."),
}
# The options of all sinks that have a key.
OF_KEYS = {
    "ordered": Option("Keep the rows of a key in order", "The newest row of a key wins. If each key has only one row, "
                      "turn this off to save a sort."),
}
OF_FORMATS = {
    "times": Option("Timestamp format", "`iso` for text, or `ms` for milliseconds since 1970."),
    "each": Option("Array of rows", "A path such as `data.events`, or `$` for the message itself."),
    "envelope": Option("Envelope fields", "The keys beside that array to add to each row."),
    "registry": Option("Schema registry URL"),
    "registry_secret": Option("Schema registry secret", "The name of a secret that contains `USER:PASSWORD`."),
    "registry_tls": Option("Schema registry TLS files", SHARED["tls"].help),
    "schema": Option("Schema", "The schema that a sink writes, and registers if there is a registry."),
    "delimiter": Option("Delimiter", "Such as `;`, or `\\t` for a tab."),
    "header": Option("First line is a header", "Otherwise, columns are matched by position."),
    "decimal": Option("Decimal separator"),
    "day_first": Option("Day-first dates", "Reads 03/04/2026 as 3 April."),
    "time_format": Option("Time format", "A Python `strptime` format, such as `%d.%m.%Y %H:%M`."),
    "escape_formulas": Option("Escape formulas", "Stops spreadsheets from evaluating text that starts with `=`."),
    "compression": Option("Compression"),
}
# The further options of some connectors.
OF_DATABASES = {
    "schema": Option("Schema", "Only if the table is not in the default schema."),
    "owns_table": Option("Empty the table on first start", "Use it if nothing else writes to this table."),
    "truncate_if": Option("Truncate marker", "A row with these values empties the table."),
    "vectors": Option("Vector columns", "For pgvector: the dimensions of each column, such as `embedding=1536`."),
    "wal": Option("Write-ahead log", "For a new SQLite file: lets other programs read it while rows are written."),
}
OF_LAKES = {
    "as_of": Option("Begin at version", "Its number or ID, or a time such as `2026-03-01T09:00Z`."),
    "snapshot": Option("Start with a snapshot of the table", "Otherwise only later commits are read."),
    "op_field": Option("Operation column", "For a source with a key, choose another name if the table has its own "
                       "`op`. For a sink, an updating result is written as a changelog with this column."),
}
OF_CONNECTORS = {
    "generated": {
        "seed": Option("Seed", "A different seed generates different values."),
        "start": Option("Time of the first row", "Such as `2025-06-02 09:00`, in UTC."),
        "choices": Option("Column values", "One line per column, such as `item=tea, jam` or `cents=100..900`."),
    },
    "file": {
        "rereads": Option("Read rewritten files again", "Use it if each version has only new rows."),
        "encoding": Option("Encoding", "UTF-8 and UTF-16 need none. Excel's plain CSV may need `cp1252`."),
        "errors": Option("Invalid bytes", "`strict` dead-letters the row. `replace` inserts a replacement character."),
        "settings": Option("Storage settings", "For a bucket, such as `endpoint_url=https://...`."),
        "secret": Option("Secret", "The name of a secret with more settings, such as a bucket's access keys."),
        "check": Option("Check that the files exist", "Turn this off if they exist only on the worker hosts."),
        "settle_s": Option("A file is complete after (seconds)", "Once a followed file is unchanged for this long, a "
                           "last line without a line break is read."),
        "metadata": Option("Metadata", "`path` is the file that a row comes from. Add it as a column too."),
        "partition_by": Option("Partition by", "Each column adds a folder level, such as `region=north`."),
        "roll_s": Option("Start a new file every (seconds)", "Otherwise each checkpoint has its own files."),
        "roll_bytes": Option("Start a new file at (bytes)"),
    },
    "kafka": {
        "end": Option("End at (seconds since 1970)", "The source finishes before the first message from then on."),
        "tombstones": Option("Read tombstones", "Their columns are NULL. In a keyed table, they delete the row."),
        "group": Option("Consumer group", "Offsets are committed to it, so that Kafka's own tools show the lag."),
        "settings": Option("Client settings", "librdkafka settings, such as `security.protocol=SASL_SSL`."),
        "secret": Option("Secret", "The name of a secret with more settings, such as `sasl.password`."),
        "spread_topics": Option("Spread topics over the tasks", "For many topics with few partitions each."),
        "headers": Option("Header columns"),
        "topic_field": Option("Topic column", "Each row goes to the topic that this column names."),
        "omit": Option("Columns to omit from the value", "Such as the key, header or topic columns."),
        "timestamp": Option("Use event time as the message timestamp"),
        "transactional_prefix": Option("Transactional ID prefix", "Needed if the broker restricts these IDs."),
        "partitioner": Option("Partitioner", "`murmur2` matches the partitioning of Java producers."),
    },
    "nats": {
        "subjects": Option("Subjects", "Read only these, such as `orders.eu.>`. Each can have a task of its own."),
        "start": Option("Begin at", "`earliest`, `latest`, or a time such as `2026-03-01T09:00Z`."),
        "credentials": Option("Credentials file", "The path of a `.creds` file on the worker hosts."),
    },
    "delta": OF_LAKES,
    "iceberg": {**OF_LAKES, "catalog": Option("Catalog name", "Readers of a SQL catalog must use the same name.")},
    "opensearch": OF_DATABASES,
    "elasticsearch": OF_DATABASES,
    "postgres": OF_DATABASES,
    "sqlite": OF_DATABASES,
    "sql": {**OF_DATABASES, "poll_s": Option("Poll every (seconds)", "For a query with an increasing column.")},
    "mysql-changes": {
        "snapshot": Option("Start with a snapshot of the table", "Otherwise only later changes are read."),
        "op_field": Option("Operation column", "Choose another name if the table has its own `op`."),
    },
    "postgres-changes": {
        "snapshot": Option("Start with a snapshot of the table", "Otherwise only later changes are read."),
        "slot": Option("Replication slot", "Created if missing. The default is `rainband_FLOW_STEP`."),
        "publication": Option("Publication", "Created if missing. The default is the name of the slot."),
        "fetch_unchanged": Option("Fetch unchanged large values", "PostgreSQL omits them when it logs an update."),
        "failover": Option("Keep the slot through a failover", "Standbys copy it. Needs PostgreSQL 17 or later."),
        "exact_values": Option("Keep exact values", "Intervals and arrays that Python cannot represent stay text."),
        "op_field": Option("Operation column", "Choose another name if the table has its own `op`."),
    },
}
# fmt: on


def plain_label(option: str) -> str:
    """For an option that nobody has described: "Timeout (seconds)" for timeout_s."""
    *words, last = option.split("_")
    return " ".join([*words, f"({UNITS[last]})" if words and last in UNITS else last]).capitalize()
