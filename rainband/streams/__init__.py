"""Topologies written as functions on typed streams.

The methods of `stream` and `keyed` only record `steps`. `stages` groups these into bolts, and `assembly` adds the bolts
to an ordinary topology. Within a bolt, an element goes from function to function along `links`.
"""

from rainband.streams.builder import StreamBuilder
from rainband.streams.elements import Joined, Top, Windowed
from rainband.streams.keyed import KeyedStream, WindowedStream
from rainband.streams.results import Results, run_stream
from rainband.streams.sides import Latest
from rainband.streams.stream import Stream

__all__ = [
    "Joined",
    "KeyedStream",
    "Latest",
    "Results",
    "Stream",
    "StreamBuilder",
    "Top",
    "Windowed",
    "WindowedStream",
    "run_stream",
]
