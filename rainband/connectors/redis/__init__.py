"""Redis: streams, hashes and lookups."""
