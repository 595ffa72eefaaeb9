"""topology: what users define, and the validated plan made from it.

`rules/` imports only the parts above it, and so does `checks/`:

    the files here   components and their declarations, and the plan
    traits/          what components declare to the engine, such as their retries and the order that they need
    rows/, code/     the other forms of rows, and users' code as data
    rules/           what spans a topology: row order, the release of rows, delivery and pace
    checks/          validation, and warnings about users' code
    `builder` collects what is `declared`, has it checked, and returns the `Topology` of `graph`

- Components: `components`, `state` and `streams`. `fixed_spouts` and `bounded_spouts` stand in for spouts.
- Rows: `tuples`, `absent_tuples`, `batches`, `event_times`.
- Tasks: `context`, `secrets`, `mailbox`, `adding`, `native_adder`, `combining`. Sources: `feed`, `position_log`.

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
