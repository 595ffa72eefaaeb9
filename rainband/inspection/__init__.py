"""inspection: lists what a savepoint holds, without a cluster and without the job's code.

    entries        `read_state`, which turns each kind of record into entries
    newest_rows    keeps the last version of each row in a temporary database, so that memory stays bounded
    query_rows     decodes the pages and records of a query's steps
    stand_ins      unpickles instances of the job's classes as dicts

It only reads. Edits are applied by workers: see `runtime/checkpoints/key_edits.py`.
"""
