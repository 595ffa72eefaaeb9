"""disk: the checkpoints of a worker whose state is on disk.

`state` drives the other modules. `tables` puts the caches of state/disk/ in front of a database, `memory_budget` keeps
them small, and `chain` writes incremental checkpoints.

The database gets only confirmed checkpoints, from a thread, so after a crash it is at most one checkpoint behind. The
checkpoint files remain the truth. Their chain never starts over with all rows at once: a *compaction* copies the
database in slices, one with each checkpoint. So checkpoints share old files, and the second copy that guards against
damage is the database: each can be rebuilt from the other. Syncing the database would more than double the time of a
write. So it is not synced, and not trusted after a reboot.

A new worker links the old files into its chain, with a note of which of their rows count and for whom (`Inherited`).
The next compaction replaces these files.
"""
