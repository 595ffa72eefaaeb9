"""HTTP: rows that are posted to a job, and rows that it posts."""
