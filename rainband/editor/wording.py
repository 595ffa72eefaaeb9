"""The labels and the help of the options that a connector does not describe itself, and the groups of the menu."""

from __future__ import annotations

from typing import Any

from rainband.connectors.description import Option
from rainband.sources.generated import EXAMPLES, RATE

# In the order of the menu. Any other connector is among the databases if it has tables, and else under "Others".
GROUPS = {
    "To try things out": ("generated", "print"),
    "Files": ("file", "iceberg", "delta"),
    "Databases": ("postgres-changes", "postgres", "sqlite", "sql", "mongodb", "redis"),
    "Topics and queues": ("kafka", "kinesis", "rabbitmq", "mqtt"),
    "The network": ("webhook", "http", "sse", "websocket", "socket"),
    "Others": (),
}
UNITS = {"s": "seconds", "ms": "milliseconds"}

# fmt: off
# These mean the same for every connector.
SHARED = {
    "url": Option("Address"),
    "secret": Option("Secret", "The name of a file in the folder of `--secrets`. Passwords never go into the flow."),
    "format": Option("Format"),
    "tls": Option("TLS files", "Paths on the workers' hosts, as lines of `ca=`, `cert=` and `key=`."),
    "cache_s": Option("Ask for single keys, and cache for (seconds)", "For a large or updating table."),
    "cache_rows": Option("Maximum answers in the cache"),
    "batch_s": Option("Collect rows for (seconds)", "Shorter gives results sooner, and costs more CPU."),
    "batch_rows": Option("Maximum rows in a batch"),
    "idle_s": Option("Idle after (seconds)", "After this long without rows, event time goes on without this source."),
    "ttl_s": Option("Rows expire after (seconds)", "Each row is deleted this long after its time."),
    "delete_if": Option("Mark of a deletion", "A row that has these values deletes the row with its key."),
    "op_field": Option("Column for the kind of change", "With a name such as `op`, a result that changes is written "
                       "as a log of `insert` and `delete`."),
    "delivery": Option("Delivery", "With `at-least-once`, rows are written sooner, but may repeat after a crash."),
    "parallelism": Option("Tasks", "How many run at the same time."),
    "state_name": Option("Name of its state", "A running flow keeps its state and positions under this name."),
}
OF_FORMATS = {
    "times": Option("Times are written as", "`iso` for text, or `ms` for milliseconds since 1970."),
    "registry": Option("Address of the schema registry"),
    "schema": Option("Schema", "The schema that a sink writes, and registers if there is a registry."),
    "delimiter": Option("Delimiter", "Such as `;`, or `\\t` for a tab."),
    "header": Option("The first line has the names", "Otherwise the columns are taken in their order."),
    "decimal": Option("Decimal mark", "A point or a comma."),
    "day_first": Option("Dates begin with the day", "Then 03/04/2026 is the third of April."),
    "time_format": Option("Format of times", "As for Python's `strptime`, such as `%d.%m.%Y %H:%M`."),
    "escape_formulas": Option("Escape formulas", "So that a spreadsheet does not run text that begins with `=`."),
    "compression": Option("Compression", "Such as `zstd`, `snappy` or `gzip`."),
}
# The further options of some connectors.
OF_DATABASES = {
    "schema": Option("Schema", "Only if the table is not in the default schema."),
    "owns_table": Option("Empty the table at the first start", "Use it if nothing else writes to this table."),
    "truncate_if": Option("Mark that deletes all rows", "A row that has these values empties the table."),
    "vectors": Option("Vector columns", "For pgvector: the dimensions of each column, such as `embedding=1536`."),
}
OF_CONNECTORS = {
    "generated": {
        "seed": Option("Seed", "Another number gives other values."),
        "start": Option("Time of the first row", "Such as `2025-06-02 09:00`, in UTC."),
        "choices": Option("Values of columns", "One line for each, such as `item=tea, jam` or `cents=100..900`."),
    },
    "file": {
        "encoding": Option("Encoding", "UTF-8, UTF-16 and Windows-1252 are recognised. Name any other."),
        "errors": Option("Invalid bytes", "`strict` sets the row aside, and `replace` reads it with a mark for them."),
        "settings": Option("Settings of the storage", "For a bucket, such as `endpoint_url=https://...`."),
        "secret": Option("Secret", "The name of a secret with more settings, such as the keys of a bucket."),
        "check": Option("The files must exist here", "Turn it off if only the workers' hosts have them."),
        "settle_s": Option("A file is complete after (seconds)", "Once a followed file is unchanged for this long, a "
                           "last line without a line break is read."),
        "partition_by": Option("Folders for the values of", "Each column makes a level, such as `region=north`."),
        "roll_s": Option("Begin a new file every (seconds)", "Otherwise each checkpoint has its own files."),
        "roll_bytes": Option("Begin a new file at (bytes)"),
    },
    "kafka": {
        "metadata": Option("Also read", "Of `key`, `headers`, `topic`, `partition`, `offset` and `timestamp`. "
                           "Add each as a column too."),
        "tombstones": Option("Messages without a value are rows", "Their columns are empty. With a key, they delete."),
        "group": Option("Consumer group", "Offsets are committed to it, so that Kafka's own tools show the lag."),
        "settings": Option("Settings of the client", "Those of librdkafka, such as `security.protocol=SASL_SSL`."),
        "secret": Option("Secret", "The name of a secret with more settings, such as `sasl.password`."),
        "headers": Option("Columns that become headers"),
        "timestamp": Option("Messages get the event time of their rows"),
        "transactional_prefix": Option("Prefix of the transactional ids", "If the broker allows only certain ones."),
        "partitioner": Option("Partitioner", "`murmur2` puts each key where Java's producers put it."),
    },
    "postgres": OF_DATABASES,
    "sqlite": OF_DATABASES,
    "sql": {**OF_DATABASES, "poll_s": Option("Ask every (seconds)", "For a query with a column that grows.")},
    "postgres-changes": {
        "snapshot": Option("Begin with the rows that the table has", "Otherwise only later changes are read."),
        "metadata": Option("Also read", "Of `table`, `before`, `lsn` and `timestamp`. Add each as a column too."),
        "slot": Option("Replication slot", "It is created if it is missing, by default as `rainband_FLOW_STEP`."),
        "publication": Option("Publication", "It is created if it is missing, by default with the name of the slot."),
        "fetch_unchanged": Option("Fetch large values", "PostgreSQL does not log those that an update leaves alone."),
        "exact_values": Option("Keep odd intervals and arrays as text", "Those that Python's types would change."),
        "op_field": Option("Column for the kind of change", "Choose another name if the table has its own `op`."),
    },
}
# fmt: on
OFFERED: dict[tuple[str, str], dict[str, Any]] = {
    ("generated", "example"): {"kind": "choice", "choices": (*EXAMPLES, ""), "placeholder": "my own columns"},
    ("generated", "rate"): {"placeholder": str(RATE)},
    ("kafka", "start"): {"choices": ("earliest", "latest", "committed")},
}
"""What a field offers, where the signature of its class does not show that."""


def plain_label(option: str) -> str:
    """For an option that nobody has described: "Timeout (seconds)" for timeout_s."""
    *words, last = option.split("_")
    return " ".join([*words, f"({UNITS[last]})" if words and last in UNITS else last]).capitalize()
