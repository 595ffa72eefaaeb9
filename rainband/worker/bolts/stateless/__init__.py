"""The processors of bolts that keep no state."""
