"""Files, on this host or behind an fsspec URL."""
