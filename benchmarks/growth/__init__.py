"""Whether a row costs the same CPU time when a job is ten times as large. Every step that keeps rows has a job here."""
