"""Files, on this host or behind an fsspec URL."""

from rainband.connectors.description import Connector, Option
from rainband.connectors.traits import Traits
from rainband.connectors.value_forms import EXACT

CONNECTOR = Connector(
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
            "A file, a folder, a pattern such as `logs/*.csv`, or an address such as `s3://bucket/day`.",
        ),
        "follow": Option("Keep reading new lines and files", "Otherwise the source ends with the last file."),
    },
    sink_options={
        "path": Option("Folder", "An absolute path, or an address such as `s3://bucket/results`."),
        "format": Option("Format", "JSON Lines, unless you choose another."),
    },
)
