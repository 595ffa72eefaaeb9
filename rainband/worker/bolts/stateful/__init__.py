"""Runs each call as a transaction over the state of its key."""
