"""topology: what users define, and the validated plan made from it.

`components.py` has the base classes for users, `streams.py` reads their output declarations, `builder.py` collects the
components, and `graph.py` turns them into a `Topology`: a validated plan (`plan.py`) and snapshots of the components.

Invariants
- Every plan is valid: each subscription names an existing component, stream and fields.
- A component is copied when it is added to the builder. Later changes to the original have no effect, and each task
  gets its own copy.
- The same declarations give the same plan and digest, in whatever order they were made.
- A plan contains no code, and decoding it runs none. Only workers unpickle the components in a bundle.

Users' programs, clients and workers use this package. It does not depend on how a topology runs. This file imports
nothing, so that Nimbus can read plans without loading the rest.

`set_spout` and `set_bolt` pickle the component at once and refuse what cannot work. Everything else is checked by
`create_topology()`, which reports all problems together. The *plan* is everything that Nimbus and supervisors need to
know; it contains only digests of components and custom groupings. Secrets are not part of it: a worker reads them on
its own host.
"""
