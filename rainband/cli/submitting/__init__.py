"""Puts a job on a cluster, and reports on the deploy. `steps` calls the other modules in turn."""
