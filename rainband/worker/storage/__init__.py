"""Where a worker's state is stored. `file_chain` writes its checkpoints.

With `topology.state.memory.mb`, `disk_tables` moves rows between checkpoints and a database, `budget` keeps the caches
of rainband/state/disk small, and `disk_chain` writes checkpoints whose size depends on what has changed.
"""
