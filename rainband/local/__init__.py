"""local: a whole cluster in this process, for development and tests.

How it works. `engine.Engine` contains what a real cluster runs in separate processes: Nimbus (the same core, with a
store in memory), one `supervisor.LocalSupervisor` per host, and in its slots the same `Worker` objects that worker
processes run, connected by links in memory. `Engine.step(now)` makes one pass over all of them. `LocalCluster` drives
it: from a background thread in real time, or, with a virtual clock, in the caller's thread whenever the caller lets
time pass. Commands also drive it from their own thread, but in real time (`cli/local/foreground.py`). With
`processes=True` it starts the real daemons instead. `recording` is how tests see what a topology does. `callers_alarm`
lets a test's time limit end a run.
Before a cluster closes, `ending/` finishes the rows that exist nowhere else.

Invariants
- There is no second engine: the code that runs here also runs in worker processes. Each task has its own copy of its
  component.
- With a virtual clock, a run depends only on the seed and the caller's calls. It uses no threads, no system clock and
  no system randomness.
- Only one thread, the one that drives the engine, touches it. Calls from other threads are passed to that thread.

Callers: users' programs and tests, testing/ (complete_topology, run_bolt), cli/ (`rainband local`).
"""
from rainband.local.cluster import LocalCluster, LocalRunning

__all__ = ["LocalCluster", "LocalRunning"]
