"""Formats: how rows are written as bytes, in files and in messages. Sources and sinks take one as `format=`."""

from rainband.formats.kinds import Avro, Csv, Format, Json, Lines, Parquet, Protobuf, Raw

__all__ = ["Avro", "Csv", "Format", "Json", "Lines", "Parquet", "Protobuf", "Raw"]
