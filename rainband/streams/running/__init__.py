"""running: the bolts and operators that run steps.

Each kind of bolt is a subclass of `Steps` (`bolts`), which looks at its `surroundings` to choose its partial results
and to connect itself. Within a bolt, an element goes from function to function along the links of a `chain`.

The engine hands a bolt all that has arrived, and runs a compiled loop over that list. Each element passes all links
before the next one begins. So side effects keep their order, a bad element fails alone without a second call for the
others, and a turn can end after any element. Fields are read by `getters`, and no element is made if only fields are
read. For an aggregate, the bolt before it emits each element's part (`combining`), and the engine adds up the parts of
a key before the shuffle, as it does for `rainband.aggregates`. If that bolt has no user's code to run, its `Adder`
takes the source's lists of rows in the source's turn, without a tuple.

`write` emits ordinary fields where the shape of a stream settles them, and whole rows (`topology/rows/whole_rows.py`)
otherwise. `map_with_state` is grouped directly on the fields of its source if it can be (`with_state`).

The bolt that combines elements before a window has a watermark although it keeps nothing. With it, it knows which
elements may be late, and sends those alone, so that each is kept as itself.
"""
