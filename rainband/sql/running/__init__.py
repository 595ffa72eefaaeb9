"""The components of a query. An Arrow table travels as one tuple.

    TableSpout -> Run =bucket=> Hold -> Run [=bucket=> Hold -> Run ...] -> rows

A call of DuckDB costs milliseconds however few rows it gets, so the work is divided to make few calls. `Hold` has the
state, by bucket. `Run` has none, and makes one call for all buckets that were released together.
`scan/` has the spout, `operators/` the steps with state, and `execution/` the calls of DuckDB.

**The weight of a row** is one integer column, `__weight`, which has three meanings. They are stored in checkpoints, so
they never change. `plan.py` has the constants, and `operators/keyed_tables.py` names the tests for the last two.

1. A *count with a sign*, wherever results change. 1 adds the row, -1 takes it back, and the weights of equal rows add
   up. A join multiplies them. A deletion has all values of the row that it takes back.
2. A *kind of change*, from a source with a key up to the step that keeps its current rows. -1 deletes the key, and may
   have no other values. 0 (`TRUNCATE`) deletes all rows. A positive weight replaces the row of its key, and is a mask:
   1, plus `MAY_HIDE_KEY` if the update may have changed the key unseen, plus a bit from `unchanged_bits` for each
   column whose value the source has not sent. `LatestOperator.completed` fills these in, and leaves only the sign.
3. A *sign and a key*, from `KeepVersions` to an ASOF JOIN. The sign says whether a version begins or ends. The
   absolute value, if it is above 1, is a hash of the row's key. So the join knows whose version it is, even behind a
   view that has dropped the key.

An update through `orders JOIN buyers USING (buyer)`: PostgreSQL changes the cents of order 7 from 5 to 9, and leaves
out its long note.

    the source emits       (7, ann, 9, NULL)            1 + the bit of `note`         meaning 2
    KeepLatest has         (7, ann, 5, 'long')          so it fills in the note
    and emits              (7, ann, 5, 'long')          -1                            meaning 1 from here on
                           (7, ann, 9, 'long')          +1
    KeepJoined has         (ann, north)                 +1, on its other side
    and emits              (7, 5, north)                -1 * +1
                           (7, 9, north)                +1 * +1
    the sink gets          (7, 9, north)                as one upsert of its key (`sql/planning/changelogs.py`)

The two sides of a join do not arrive together, so it may emit a row and take it back a moment later. If an expression
fails for such a row, `operators/failures.py` waits to see whether the row is final.
"""
