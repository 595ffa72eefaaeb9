"""Write topologies as chains of functions over typed streams.

    graph/      the steps that the methods of `stream` and `keyed` record, and their grouping into stages
    planning/   makes a bolt of each stage, and adds it to an ordinary topology
    running/    those bolts, and their operators

Whether a joined table has times, and how it marks deletions, depends on the spouts above it, so
`planning/table_joins.py` fits it once all bolts are known.
"""

from rainband.streams.builder import StreamBuilder
from rainband.streams.elements import Joined, Top, Windowed, WindowUpdate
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
    "WindowUpdate",
    "Windowed",
    "WindowedStream",
    "run_stream",
]
