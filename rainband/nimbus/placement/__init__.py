"""Decides which executor runs in which slot.

`capacity` knows which slots and resources are left for a topology. `scheduler` is a pure function: it moves as few
tasks as possible, spreads the executors of a component over the workers, and keeps neighbours in the graph together.
Resources change a placement only if the even one does not fit; then `packing` searches. `assignments` turns the result
into what supervisors receive. `rescheduler` decides which topologies to place again when the cluster changes.
`memory_fit` predicts whether a placement on fewer workers has enough memory.

`drains` empties supervisors. A drain stores nothing but the supervisor's name, and moves each topology by an ordinary
rebalance. So it adds no protocol between workers, and any leader can continue it.

Invariants
- A slot belongs to at most one topology. Each executor of a scheduled topology is in exactly one slot.
- A topology that never ran waits until it can have all its slots. One that lost slots continues with the rest.
- Versions of assignments only grow. A placement number is the version in which the executor came to its slot, so it
  grows when the executor moves, and stays otherwise. Supervisors and workers compare (epoch, version).
"""
