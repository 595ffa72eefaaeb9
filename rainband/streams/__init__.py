"""Write topologies as chains of functions over typed streams.

The methods of `stream` and `keyed` only record `steps`, each with its `traits`. `stages` groups these into bolts, and
`assembly` adds the bolts to an ordinary topology. `ordering` splits a keyed bolt where a retry would reorder later
state. Within a bolt, an element goes from function to function along `links`.

Each kind of bolt is a subclass of `Steps` (`bolts`), which looks at its `surroundings` to choose its partial results
and to connect itself. `bolt_options` gives it the options of its steps, and `inlets` has the rules by which tuples
become elements.

The engine hands a bolt all that has arrived, and runs a compiled loop over that list. Each element passes all links
before the next one begins. So side effects keep their order, a bad element fails alone without a second call for the
others, and a turn can end after any element. Fields are read by `getters`, and no element is made if only fields are
read. For an aggregate, the bolt before it emits each element's part (`combining`), and the engine adds up the parts of
a key before the shuffle, as it does for `rainband.aggregates`. If that bolt has no user's code to run, its `Adder`
takes the source's lists of rows in the source's turn, without a tuple.

`write` emits ordinary fields where the shape of a stream settles them, and whole rows (`topology/rows/whole_rows.py`)
otherwise. `map_with_state` is grouped directly on the fields of its source if it can be (`with_state`).

The bolt that combines elements before a window has a watermark although it keeps nothing. With it, it knows which
elements may be late, and sends those alone, so that each is kept as itself. Whether a joined table has times, and how
it marks deletions, depends on the spouts above it, so `planning/table_joins.py` fits it once all bolts are known.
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
