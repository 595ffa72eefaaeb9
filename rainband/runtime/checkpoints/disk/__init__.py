"""disk: the SQLite file of a worker whose state is on disk.

`database` and `database_tables` have the file. `loading` brings it to a checkpoint at a restore, and `preloading` does
so ahead of one.

Each table of the database lists its *loaded ranges*: which key groups it has, from which task, and as of which
checkpoint. Every restore compares them with what it needs, so a restart, a deploy and a rescaling are one mechanism,
and a stale database is only slow. A task sees only its own groups. Therefore another process can preload future groups
into the live database, and groups that have moved away can be deleted later.
"""
