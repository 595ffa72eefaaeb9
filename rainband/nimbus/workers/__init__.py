"""Draws conclusions from the reports of workers, and passes questions on to them.

`reports` keeps the newest report of each worker. Decisions read these, and so do the statistics.

Whether everything has been processed is proved, not guessed. Links number their frames, heartbeats say how many were
sent and received, and `quiescence` compares them for all pairs of workers. `end_of_input` builds on that proof.

`questions` sends a client's question to all workers of a topology, and `prober` asks one regularly. A question about
state goes only to the workers that have its keys (`state_queries`). The client sends the canonical bytes of each key,
so Nimbus can hash it without decoding a value. Nimbus holds the request until the answers have come, which supervisors
pass on without a heartbeat. It keeps nothing else: the client asks again if a worker is away, and a scan's cursor is a
place in an order that all workers share.
"""
