"""acker: finds out when a tuple tree is done.

Each tracked root has an id and a tracker: the worker of its spout, or a separate `__acker` task. Tuples that stay
inside a worker are *counted* on a shared `Tree` object (`count`). Tuples that go to another worker have a random 63-bit
id and are *XORed* (as in Storm's acker, by Nathan Marz): the tracker gets each id twice, once from the sender and once
from the receiver. So the XOR is zero exactly when no tuple is in transit (up to a chance of 2**-63 per report).

Other workers have a proxy `Tree` for the root. It counts the tuples that have arrived, XORs the ids of those that
arrived and left, and reports one value when the count falls to zero. So there is one report per root and batch.

Invariants
- A tree is done only when its init is known, its count at the tracker is zero, and the XOR of all reports is zero.
- Reports may arrive in any order, even before the init. A repeated init is ignored, because its XOR would cancel out.
- Reports for an earlier incarnation of the acker are recognised by their ids and dropped.
- Only the spout's `PendingTrees` let trees time out (after T to 1.1T). A `Ledger` forgets them after 3T.
  Without timeouts, it forgets only those that their spout no longer waits for.

`PendingTrees` has the trees of a worker's own spouts, `Ledger` those of a separate `__acker` task. Both are used by
worker/.

If the count of a proxy falls to zero because its last tuples leave, they carry its value along, so in a chain of
workers only the last one sends an ack. Counting costs less than an id for every tuple, and gives the same verdicts: if
a process dies, its counter dies with it, so the XOR never becomes zero.

By default the tracker of a root is the worker of its spout, so finishing a tree needs no extra network hop. With
`topology.acker.executors` = n there are n separate acker tasks; 0 turns tracking off. A root id contains the spout task
(12 bits), the incarnation of its worker (11) and a counter (40), so reports for a dead worker are recognised by
comparing ids. The counter's highest bit asks batch steps for a small batch.

Time in which the loop stood still does not count towards a timeout, and each pass reads the acks before it looks at the
clock.
"""
