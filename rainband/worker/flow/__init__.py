"""flow: moves tuples from an emit to the inbox of the next task, in this worker or another.

`emitters` check and route a row. `targets` deliver it, or hold its sender back. `outbox` collects and packs tuples
for another worker, `outbound` makes messages of them, and `inbound` decodes them there. `run_queue` decides which task
runs next.
"""
