"""Sinks for tables of Iceberg and Delta Lake. Only `sinks.py` can be imported without their libraries.

`write` converts a batch to Arrow and stages it as a file in the table's hidden folder, where every later task finds it.
A commit takes the staged batches of one writer, and stores the last number as that writer's *mark* in the table. It
succeeds only if the mark is still the one that was read. So the marks are the only ledger: any task may commit any
writer's batches at any time, and of two that try, one fails and finds nothing left to do.

When a key moves to another task, the engine lets that task write only after all older batches are staged. A task with
a key therefore commits all that is staged before its first batch, and needs no other order among writers.

Each staged batch names the one before it. If that is neither staged nor marked, the table has lost rows.

A commit cannot refuse a row, so everything is checked before staging: the table by `LakeTable.check`, and the values by
`rows.py`. `schema_evolution.py` adds the columns and fields that new rows need. Staged rows keep the ids of Iceberg's
fields, so a rename or a drop before their commit acts as if it came after it. `lost_types.py` tells the user which new
columns of a copy need a declared type.
"""
