"""Any database that SQLAlchemy supports: a polled query, a table that is written, and lookups."""
