"""Turns the graph of steps into bolts."""
