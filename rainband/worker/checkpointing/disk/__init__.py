"""Checkpoints of state that is on disk."""
