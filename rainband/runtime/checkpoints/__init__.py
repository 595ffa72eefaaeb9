"""checkpoints: the stored format of checkpoints and savepoints, and the code that writes and reads it.

docs/reference/stored-formats.md describes the files. The protocol is in worker/checkpointing/ and
nimbus/checkpointing/.

    snapshot                     collects the state of one worker's tasks at one moment
    files, pieces                the records of a state file, and their frames and checksums
    file_chain                   which files a checkpoint writes, and which ones it keeps
    storage                      stores the files on the host, or in an object store
    run_folder                   the manifests beside those files, for a restore
    verification                 checks files before they are handed over
    parts, positions             read a worker's part of a checkpoint, and the positions of spouts
    edited_rows                  rebuilds the lists and maps that a part has as edits
    key_edits                    the edits with which a savepoint sets or deletes keys
    sealed_files                 the dead letters that have overflowed into files of the checkpoint
    salvage                      finds the values of a record that cannot be unpickled
    key_group_assignments        which key groups go to which task, and so which files a worker needs
    disk/                        the SQLite file of a worker whose state is on disk
    evolution/                   what follows if new code reads stored values differently

Nimbus and the supervisors import only the modules that do not unpickle, such as `pieces`, `verification`, `storage` and
`run_folder`. For the same reason, this file imports nothing.

A worker writes a large file in pieces, so nobody else needs to stream. Many rows share a pickle, which is fast. Only
when one fails to load does `salvage` find out which rows are spoilt.

Each chain of files begins with a copy of all state in memory, and its small files are merged. Large state that changes
slowly has two chains that take turns. To Nimbus and to readers, each turn looks like a new chain.

Rows move by key group. The id of a row is its group and a hash of its key, so a look-up reads one page, and a group is
a range of ids. A changed row is encoded once: the same list of ids, keys and bytes becomes a *block* in a file and the
parameters of SQLite. Each row in a block can be decoded from its position. The head of a block names its table and its
groups, so a daemon can select the records for one worker without pickle.
"""
