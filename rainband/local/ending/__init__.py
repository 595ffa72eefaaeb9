"""Ends a local run without losing the rows that exist nowhere else."""
