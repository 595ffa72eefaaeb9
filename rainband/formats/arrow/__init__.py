"""Makes Arrow arrays, and writes them as Parquet."""
