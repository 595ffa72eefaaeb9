"""state: the state of bolts, by key. It consists of tables, and of calls that read and change them.

A task has one table for each state that its bolt declares. A `Call` is a transaction over all tables. What it reads is
a copy if it could be changed in place, and what it writes stays beside the rows until the call has returned. If the
call raises, its changes are simply dropped: there is nothing to undo, and values that were emitted never change later.

    call.begin(("ann",), 17.0)     # key and time
    bolt.execute(tup)              # self.visits += 1 reads and writes through the table 'visits'
    call.commit()                  # or call.rollback()

`backend/` has the tables and calls, `copying/` gives a call its own copy of a value, and `disk/` the tables that exceed
the memory budget. Nothing here depends on workers or clocks. The caller passes `time`.

The emits of a call also wait until it has returned. So a failed call can be tried again in place, without an undo.

State is pickled with the names of members and fields (`pickles.py`), so that it means the same to later code.

An `Operator` drives a kind of bolt from outside, so that it can be compiled, and its names never meet those of users'
subclasses. Timers are stored by key, so that they move with their keys. In memory, all timers of one time share one
entry of the heap.

Holds, and timers on real time, checkpoints and side inputs, are all rows like those of timers (`backend/waits.py`), so
they need no format or protocol of their own.
"""
