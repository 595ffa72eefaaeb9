"""topology: what users define, and the validated plan made from it.

From classes to a plan
- `components`, `state`, `streams`: the base classes, and what they declare. `hooks`: what libraries' components add.
- `builder` collects them as `declared`, `validate` makes the `plan`, and `graph` holds both in a `Topology`.
- `order`: cycles and levels. `drawing`: the graph as SVG. `sources`, `bounding`: spouts that stand in for others.
- `snapshot`, `struct_classes`, `job_files`, `module_files`, `loading`: copies and pickles of users' code.

What a task works with
- `tuples`, `absent_tuples`, `table_rows`, `whole_rows`, `dict_rows`, `batches`: rows. `event_times`, `row_times`:
  their times.
- `context`, `secrets`, `mailbox`, `adding`, `native_adder`: the `TopologyContext`, and what it gives.
- `feed`, `source_traits`, `position_log`: how a source talks to the engine. `combining`, `finals`: aggregates.
- `retry_policy`, `limits`, `call_timeouts`, `failure_hooks`: retries, rates and timeouts.

Rules that span the topology
- Row order: bolts declare `roles`, and `row_order` derives what must stay in order. `following`, `retry_order`,
  `ordered_queries` and `order_warnings` act on that.
- When a source forgets a row: `row_release` chooses, with the setting in `spout_acks`. At an ending, `confirmed_rows`
  counts, `row_progress` watches, and `ending_messages` tells.
- State and sinks: `stateful`, `holding`, `delivery`, `pace`.

Warnings about users' code
- `inspection`, `slips`, `input_slips`, `member_names`, `row_buffers`, `tick_buffers`, with `class_code`, which reads
  bytecode.
- `time_warnings`: timers that do not sort, windows without event time or with gaps, the times and keys of joins, and
  batches that outwait their rows.
- `advice`: hints for errors. `scaling_advice`: workers that would be idle.

Also here: `conditions` and `probing` for probes, `pattern_index` for paths, and `prefetching` for compiled code.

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
