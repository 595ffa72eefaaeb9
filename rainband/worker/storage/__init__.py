"""Where a worker's state is stored. `file_chain` writes its checkpoints.

With `topology.state.memory.mb`, `disk_tables` puts the caches of rainband/state/disk in front of a database, `budget`
keeps them small, and `disk_chain` writes checkpoints whose size depends on what has changed. `loading` fills the
database from checkpoints by key group, and `preloading` does so ahead of a deploy.
"""
