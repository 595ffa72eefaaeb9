"""Reads a source in large batches, and decodes them into Arrow tables."""
