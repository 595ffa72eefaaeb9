"""checkpoints: the stored format of checkpoints and savepoints, and the code that writes and reads it.

docs/reference/stored-formats.md describes the files. The protocol is in worker/checkpointing/ and
nimbus/checkpointing/.

    snapshot                     collects the state of one worker's tasks at one moment
    files, pieces                the records of a state file, and their frames and checksums
    file_chain                   which files a checkpoint writes, and which ones it keeps
    storage                      stores the files on the host, or in an object store
    run_folder                   the manifests beside those files, for a restore
    going_back                   which tables are rewritten or suspect after a return to older state
    verification                 checks files before they are handed over
    parts, positions             read a worker's part of a checkpoint, and the positions of spouts
    edited_rows                  rebuilds the lists and maps that a part has as edits
    key_edits                    the edits with which a savepoint sets or deletes keys
    salvage, losses              values that cannot be unpickled
    converted_keys               what follows if a source now converts fields that were text
    class_changes, equal_keys    what follows if new code has changed a stored class
    mapping, identity            which component of a new topology takes over which state
    moved_steps                  which step is meant if a generated name has passed to another
    unmarked_steps               the same for a query's savepoint without recipes
    bases, doubts                what follows if state now stands for something else, or may do so
    waiting_inputs               where waiting tuples continue if a bolt has other inputs
    result_times                 what follows if a join now gives its results the time of the left row
    assignments                  which key groups go to which task, and so which files a worker needs
    database, database_tables    the SQLite file of a worker whose state is on disk
    loading, preloading          bring that database to a checkpoint, at a restore or ahead of it

Nimbus and the supervisors import only `pieces`, `verification`, `mapping` with what it asks, `assignments`,
`storage`, `run_folder` and `going_back`, none of which unpickles. For the same reason, this file imports nothing.

A worker writes a large file in pieces, so nobody else needs to stream. Many rows share a pickle, which is fast. Only
when one fails to load does `salvage` find out which rows are spoilt.

Each chain of files begins with a copy of all state in memory, and its small files are merged. Large state that changes
slowly has two chains that take turns. To Nimbus and to readers, each turn looks like a new chain.

Rows move by key group. The id of a row is its group and a hash of its key, so a look-up reads one page, and a group is
a range of ids. A changed row is encoded once: the same list of ids, keys and bytes becomes a *block* in a file and the
parameters of SQLite. Each row in a block can be decoded from its position. The head of a block names its table and its
groups, so a daemon can select the records for one worker without pickle.

Each table of the database lists its *loaded ranges*: which key groups it has, from which task, and as of which
checkpoint. Every restore compares them with what it needs, so a restart, a deploy and a rescaling are one mechanism,
and a stale database is only slow. A task sees only its own groups. Therefore another process can preload future groups
into the live database, and groups that have moved away can be deleted later.

Rows are decoded and routed one by one if new code has changed a stored class. The same holds if keys are instances
of users' classes, because any new code may hash those differently.
"""
