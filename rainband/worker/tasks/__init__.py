"""tasks: the user's spouts and bolts, and the loops that call them.

`binding` binds emit, ack and fail to the user's instance. `bolts` and `spouts` call it, and `replay` emits failed rows
again.

Shuffle follows load. Credit comes too late for that: a slow task holds all pending trees long before it is full. So
workers report for how long each queue lasts, and a task that is far behind the best gets a share by its speed
(`loads.py`). They also report how fast they send, so each can serve its own tasks first and send only its surplus away
(`locality.py`).

The lowest unfinished position of a `ReliableSpout` is stored on its host and reported in the heartbeat. The assignment
carries it to the next host when the task moves. In a topology with state, positions are in the checkpoint only.

A batch for `execute_batch` grows while each pass brings more, but for no longer than the last call took, so waiting
never costs more than the call that it saves. If a batch raises, each of its tuples gets its own call.
"""
