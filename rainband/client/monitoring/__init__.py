"""Looks into a running topology: its rows, state, dead letters, logs and profile."""
