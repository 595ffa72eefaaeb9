"""State beyond memory: with `topology.state.memory.mb`, the rows of a table are a cache in front of a database.

The database has the last confirmed checkpoint. Rows that have changed since stay in memory until a later one has been
written to it. So a read never waits for a write, and a crash leaves a database that is right, only a little old.

The database needs no undo, because it only ever gets confirmed checkpoints. A missing row is read together with those
of the next tuples or timers.
"""
