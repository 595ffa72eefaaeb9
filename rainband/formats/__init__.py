"""Formats: how rows are written as bytes, in files and in messages. Sources and sinks take one as `format=`."""

from rainband.formats.encoding import MessageEncoder
from rainband.formats.json_writing import json_value, text_of
from rainband.formats.kinds import Avro, Csv, Format, Json, Lines, Parquet, Protobuf, Raw

__all__ = [
    "Avro", "Csv", "Format", "Json", "Lines", "MessageEncoder", "Parquet", "Protobuf", "Raw", "json_value", "text_of",
]  # fmt: skip
