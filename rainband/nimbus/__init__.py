"""nimbus: accepts topologies, and decides which supervisor runs what.

`core.NimbusCore` gets requests and the time, and returns records. It stores everything permanent in a `Store` (one row
per topology, its plan, its assignment), and keeps the reports of supervisors in memory. Each decision is one write: the
core computes the new rows, writes them, and only then acts on them. If the write fails, the decision has no effect.

Its parts: `topologies` has one object per topology, and makes the writes. `lifecycle` is the table of phases, and
`waits` takes a topology through them. `scheduler` places executors with as few moves as possible, and
`assignments` turns that into assignments. `liveness` knows which supervisors have been silent for too long, and
`registry` what each of them offers. `admission` checks what may run at all. `entries` defines what is stored, and
`bundle_store` stores the bundles. `statistics` adds up the reports of workers, `views` answers questions, and
`event_log` makes the lines of the log. `capacity` knows what is left for a topology, `packing` fits executors into the
resources, and `drains` empties supervisors. `savepoints` collects the state of a paused topology, and `early_copies`
does most of that work before the pause.

`service` is the daemon around the core. If several Nimbuses share a store, it has a core only while it leads, as
determined by the election (cluster/). The others answer with the leader's address. `storage` opens the storage that is
configured. `bundle_replication` makes sure that a bundle is on two Nimbuses before its topology is accepted, and
fetches bundles that are missing here.

Invariants
- When a topology is accepted, its bundle, row, plan and (if there are enough slots) assignment are on disk.
- A slot belongs to at most one topology. Each executor of a scheduled topology is in exactly one slot.
- A topology that never ran waits until it can have all its slots. One that lost slots continues with the rest.
- Versions of assignments only grow. A placement number is the version in which the executor came to its slot, so it
  grows when the executor moves, and stays otherwise. Supervisors and workers compare (epoch, version).
- A Nimbus that has just started declares no supervisor dead for one full lease.
- Before each decision, a Nimbus checks its lease, and every write contains its epoch. So a Nimbus that was replaced
  without noticing changes nothing. Supervisors that know a later epoch ignore its answers.
- If supervisors know a later epoch than their leader, its state comes from a copy. It resigns, and then leads again
  with a higher epoch.
- A leader that lacks a bundle still leads. A store that does not answer stops decisions, but never running workers.
- Delayed actions (the waits of kill and rebalance) are stored with their remaining time, and continue after a restart.
- One bad topology stops neither the others nor Nimbus. A stored row that cannot be read is set aside. Its workers keep
  running, and its name stays in use, until the row is repaired or the topology is killed.
- Nothing here unpickles or imports user code.
"""
