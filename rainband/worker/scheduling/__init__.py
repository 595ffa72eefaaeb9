"""scheduling: decides what the worker does next, and when it may sleep.

    loop, run_ready   one pass, and the turns of the bolts in it
    quiet, garbage    when routine timers may stop, and when to search for reference cycles
    slow_spouts       when a spout that waits in its calls yields to the other tasks
    queue_waits       keeps tuples in a moving queue from timing out
    loads, locality   which task a shuffle prefers

Shuffle follows load. Credit comes too late for that: a slow task holds all pending trees long before it is full. So
workers report for how long each queue lasts, and a task that is far behind the best gets a share by its speed
(`loads.py`). They also report how fast they send, so each can serve its own tasks first and send only its surplus away
(`locality.py`).

A worker sleeps when there is no work. A source wakes it through a file descriptor or a call
(`spouts/sleeping_sources.py`). Occasional rows are read immediately, a steady flow is read at short intervals, and a
source that cannot wake the worker is polled (`spouts/source_sleep.py`). A pass skips the Kafka partitions that have
caught up, and the watermarks that nothing waits for.
"""
