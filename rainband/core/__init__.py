"""What all other packages build on: time, settings, logs, files and counters."""
