"""The aggregates of keyed streams and windows."""
