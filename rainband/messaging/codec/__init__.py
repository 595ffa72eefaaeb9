"""Encodes the values of rows, so that they arrive with exactly their types."""
