"""How `PostgresChanges` reads. `catalog` checks the tables and the slot, and `publication` publishes the tables.
`snapshot` reads what they have, `replication` receives what happens to them, and `pgoutput` parses that. `reader` joins
the two. `position` is what is stored, and `history` decides whether the server still has it.
`columns` follows renames.
"""
