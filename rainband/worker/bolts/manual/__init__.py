"""Runs a ManualBolt in a stateful topology, where it may hold tuples across calls."""
