"""health: the verdict on a topology, and what limits its speed. Pure.

With each heartbeat, workers report sums since they started (`TaskCount`, `EdgeCount`, `StreamCount` in records/).
Nimbus adds them up over restarts, and subtracts an earlier report to see what happened lately. The result is a
`Statistics`, the same for `Client(...).topology(name).statistics()`, `monitor --json` and the web page.

To add a statistic, report it from the task's `counts`, declare it with its kind in `TaskCount` (records/measures.py),
and give `ComponentStatistics` or `TaskStatistics` a field of the same name.

- `diagnosis`: what limits the speed.
- `trends`: the last minute.
- `checks`, `verdict`: what a healthy topology must show, and the verdict: healthy, degraded or failing.
- `awaited_sources`: which results wait for a source that is down or idle.
- `replication_slots`: replication slots that unfinished rows hold back.
- `bad_rows`: the findings on dead letters and late rows, and their tolerance.
- `served_functions`: the findings on functions that keep failing.
- `row_safety`: whether the rows of a finding are safe, which its advice says first.
- `plan_facts`: what the verdict and the advice know of the plan.

The shape of `Statistics`

    emitted, acked, failed, pending, lost ...   tuple trees of all spouts since the topology was submitted
    emitted_per_s, acked_per_s, executed_per_s  of the last `window_s` seconds (5 to 10, less at the start)
    latency                                     Latency(count, p50_s, p99_s, p999_s, max_s), from emit to ack, of those
    lag                                         rows that wait in the sources, or None if no source reports it
    components[name]   ComponentStatistics      totals, rates, `kind` ("spout", "bolt"), `busy` and `blocked` (shares
                                                of the time), `latency`, `queued`, `lag`, the user's own metrics
    tasks              TaskStatistics           the same of each task, with `host`, `port` and `hot_keys`
    edges              EdgeStatistics           source, stream, target: tuples, rate, `blocked`, time in the queue
    streams            StreamCount              component, stream: emitted, transferred
    workers            WorkerHeartbeat               last report of each worker: host, port, pid, state, memory, CPU
    seconds

A task is `busy` while user code runs. It is `blocked` while it has work but its target has no room, or, for a spout,
while the limit of pending trees holds it back. Otherwise it is idle. The tasks of a worker take turns on one loop, so
together they are busy for at most 1. Async and blocking tasks come on top, since they run outside the loop.

Because workers report sums, a lost heartbeat loses nothing. Latencies are counted in buckets that grow by 4 %, which
makes quantiles exact to 2 %; such histograms can be added and subtracted. Most trees of a batch take equally long, so
they are counted together. Calls are timed one by one only when they are slow.

Nimbus takes the same statistics every ten seconds and keeps their differences for a day, in an SQLite file that nothing
else needs.

`diagnosis.py` names the bottleneck. Back-pressure points to it: everything above a slow bolt waits, up to the spouts,
while the bottleneck itself never waits. A test plants causes in random topologies and checks that the diagnosis finds
them.

A list of symptoms misses the faults that nobody has thought of, so a topology is healthy only while it passes the five
checks of `checks.py`: fresh reports, rows that do not keep ageing, complete checkpoints, event time that moves, and
spouts that are not held back all the time. `verdict.py` puts a known cause in the place of a failed check.
`plan_facts.py` tells both what waits on purpose, and which advice Nimbus would accept. Only Nimbus computes the
verdict, so no two displays differ. The totals of dead letters and late rows are part of each checkpoint, and go back
with it.
"""
