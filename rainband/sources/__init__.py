"""Sources: spouts that read from other systems, and the contract for more. They use only the public API of rainband."""

from rainband.sources.contract import Block, Reader, Source, SourceContext
from rainband.sources.files.spout import FileSpout
from rainband.sources.iterables import IterableSpout
from rainband.sources.kafka import KafkaSpout
from rainband.sources.spout import SourceSpout

__all__ = ["Block", "FileSpout", "IterableSpout", "KafkaSpout", "Reader", "Source", "SourceContext", "SourceSpout"]
