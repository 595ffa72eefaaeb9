"""Sinks write each result of a topology exactly once. They use only the public API of rainband."""

from rainband.sinks.files import FileSink
from rainband.sinks.kafka import KafkaSink
from rainband.sinks.printing import PrintSink
from rainband.sinks.refusals import encode_batch, find_refused
from rainband.sinks.sql import SqlSink

__all__ = ["FileSink", "KafkaSink", "PrintSink", "SqlSink", "encode_batch", "find_refused"]
