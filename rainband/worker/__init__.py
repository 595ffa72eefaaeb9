"""worker: runs tasks, and moves tuples between them.

`Worker.step(now)` (loop.py) does one pass over all work of the process. All tasks take turns on that one thread, so
there are no queues between threads and no locks. The folders follow the path of a tuple:

    letters/    dead letters and late rows, which are kept until somebody replays them
    flow/       moves tuples from an emit to the inbox of the next task: routing, back-pressure, credit, messages
    trees/      finds out which tuple trees are complete or lost, and limits how many may be pending
    tasks/      the user's spouts and bolts, and the loops that call them
    offloop/    async and blocking components, whose calls run outside the worker's loop
    reporting/  the worker's reports about itself: heartbeats, errors, diagnostics
    checkpointing/  takes checkpoints, restores from them, and keeps state on disk within a memory budget
    process/    the operating system process around the worker: arguments, supervisor, log

Each folder imports only those above it. `wiring.py` connects the tasks according to the assignment, and reconnects them
when it changes. `lifecycle.py` calls open, prepare, close and so on. `state_keeper.py` owns clocks, checkpoints and the
disk, and `shell.py` obeys the supervisor.

Invariants
- An executor runs only while all its targets have room. Acks, credit and control messages need no room. So an acyclic
  graph cannot deadlock. Edges on a cycle use no credit.
- Within a worker, tuples are passed by reference and never encoded.
- Work that can be done per batch is not done per tuple, and work that can be done per link is not done per batch.
- Tuples from a revoked worker or from a task's old placement are not executed. Their roots fail at once.

Used by process/, local/, and the tests, which call `step` directly.
"""
