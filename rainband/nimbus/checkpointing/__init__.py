"""Completes checkpoints, and turns them into savepoints and backups.

`coordinator` alone says whether a checkpoint is complete and durable, and confirms it to the workers. For that,
`checkpoints` collects the parts of one topology, and `pace` grants shorter intervals. `manifests` decides when a
checkpoint is listed in shared storage, which `manifest_writer` then does. `checkpoint_records` and `position_records`
keep the frequent writes small.

`savepoints` collects the state of a paused topology, and `backups` serves the clients that store it elsewhere.
`extra_checkpoints` keeps that pause short. `lineage` says which line of state a new run continues.
"""
