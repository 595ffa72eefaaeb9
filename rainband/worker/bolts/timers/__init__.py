"""The tuples and timers that wait for a watermark or a side input."""
