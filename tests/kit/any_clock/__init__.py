"""Jobs whose results must not depend on the clock, each with a plain model.

Each job is finite. It combines two inputs, or depends on time, on the end of its input or on a checkpoint.

- `tables`, `timed`, `classes`, `scripts`: the jobs. `models`: their right results.
- `inputs`: the rows and sources of a run. `runs`: runs a job on a cluster, and compares its results.
"""
