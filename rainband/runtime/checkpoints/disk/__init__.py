"""The SQLite file of a worker whose state is on disk, and how it is brought to a checkpoint."""
