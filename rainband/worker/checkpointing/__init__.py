"""checkpointing: the worker's part of the checkpoint protocol, and its restore from a checkpoint."""
