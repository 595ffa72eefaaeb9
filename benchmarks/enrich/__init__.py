"""`enrich` from a large table of PostgreSQL, beside a bare loop that does the same."""
