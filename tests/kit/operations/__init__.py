"""Checks that a routine operation changes no result, dead letter or late row, while the sources keep changing.

- `systems`: the topics, archives and tables around a job, which grow portion by portion. `connectors`: their classes.
- `features`, `bolts`: the steps that are compared, beside those of `kit.paces`. `catalog`: the jobs made of them.
- `scripts`: the job in SQL.
- `inventory`: what the package offers, and what of that is in no job.
- `actions`: the operations. `sites`: the cluster in virtual time. `faults.operations` has the one with processes.
- `runs`: takes a job through operations, and compares its outcome with that of an undisturbed run.
"""
