"""Formats define how rows are encoded in files and messages. Pass one to a source or sink as `format=`.

A format turns bytes into rows and back, so it works with every such connector.
"""

from rainband.formats.converting import NULLS
from rainband.formats.decoding import Decoder, named_values
from rainband.formats.encoding import MessageEncoder
from rainband.formats.fields import Fields
from rainband.formats.json_writing import json_value, text_of
from rainband.formats.kinds import Avro, Csv, Format, Json, Lines, Parquet, Protobuf, Raw
from rainband.formats.spelling import Spelling
from rainband.formats.splitting import JoinedLines

__all__ = [
    "Avro", "Csv", "Format", "Json", "Lines", "MessageEncoder", "Parquet", "Protobuf", "Raw", "json_value", "text_of",
]  # fmt: skip
# For libraries that decode whole batches themselves, as rainband.sql does.
__all__ += ["NULLS", "Decoder", "Fields", "JoinedLines", "Spelling", "named_values"]
