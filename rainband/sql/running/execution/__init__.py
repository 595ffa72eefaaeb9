"""Executes the statements of a plan in DuckDB, and sets apart the rows on which they fail."""
