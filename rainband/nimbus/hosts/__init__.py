"""Tracks which supervisors are alive, what they offer, and which of them cannot run a topology.

`heartbeats` records what each supervisor reports, and builds the reply.

`liveness` holds the leases, and `registry` the last heartbeat of each supervisor. `dead_hosts` finds hosts whose
processes are gone before their lease expires, through the connections of `port_checker`. `bad_hosts` moves workers that
keep failing, and `broken_links` names hosts that cannot reach each other.
`shutdowns` follows workers that are stopping. `overflow_hosts` sends overflow files after their topology.

Invariants
- Heartbeats are not stored. So a new leader declares no supervisor dead for one lease, unless its worker ports refuse.
- No supervisor is declared dead while its heartbeat may be waiting unread (`backlog`).
- A Nimbus that hears no supervisor takes no tasks from any, and resigns if there is a standby.
"""
