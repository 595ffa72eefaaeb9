"""migrations: turns what earlier releases have stored into today's form, so that no other code needs to know theirs.

    plans        in Nimbus's store, savepoints, backups and state directories
    totals       the counts that Nimbus saves for each topology
    answers      the hash under which `keep_answers` has stored the answers of a function
    parameters   the values that a SQL script was planned with
    pickles      components and stored values, which name the modules of their classes

Each takes plain data, and imports nothing of rainband, because the stored forms never change. It runs when
the data is read. Nothing is rewritten at a start, since a standby of the previous release may share the store.

A conversion that needs a feature's own classes lies beside that feature, in a module whose name begins with `earlier_`.
An operator converts its state right after the restore: see `worker/bolts/stateful/conversion.py`.

What an old release did not record cannot be migrated. Such a field stays optional, like `ComponentPlan.basis`.
"""
