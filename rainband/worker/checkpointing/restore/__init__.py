"""Restores a worker's tasks from a checkpoint, or redistributes a savepoint among them."""
