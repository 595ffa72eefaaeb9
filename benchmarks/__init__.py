"""Benchmarks: how fast, how soon, how large. Each runs the real thing and prints one JSON object.

    python -m benchmarks NAME [--workers N] [--no-acking] [--seconds S] [--json]

Running them
- `command`, `catalogue`: the command line, and each benchmark by name. `results`: the one shape of a result.
- `harness`: a cluster of real daemons and workers; a window cut out of the workers' exact counters after a warm-up,
  with CPU time and memory from /proc. `backlogs`: the CPU time of a finite input. `uncompiled`: the plain files.
- `topologies/`: what they submit, written as a user would write it; its directory is the project that travels.
- `generator`, `trees`, `bare_workers`, `simulated_hosts`: what runs in processes of its own.
- `report`, `pages`: the results go into the templates `page.md` and `speed.md`.

What they measure
- The engine: `throughput`, `latency`, `lone_row`, `hop`, `memory`, `startup`, `spout_ack`.
- State: `state`, `async_state`, `large_state`, `state_writes`, `growth/`.
- The cluster: `scaling`, `second_worker`, `autoscaling`, `control`, `large_cluster`, `pace`, `browsing`.
- Faults and deploys: `failover/`, `pauses`, `moving_state`.
- Connectors, beside bare loops: `connectors`, `sinks`, `stores/`, `enrich/`, `embeddings`, `sql_transactions`.
- Many small jobs, beside plain loops and DuckDB: `common_jobs/`.
- Whole jobs, beside other engines: `compare`, `steady/`, `everyday/`, `ordinary/`, `whole_jobs/`, `peer_jobs/`,
  `kafka_job/`, `nexmark/`, `beam/`. The programs in `peers/` import nothing of this package.

A benchmark checks what it counted against the truth; one whose counts are wrong raises `WrongCount` and fails.
"""
