"""The forms of steps and connectors, and the SQL that they read and write."""
