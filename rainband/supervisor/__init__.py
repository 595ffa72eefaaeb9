"""supervisor: runs the right worker on each slot of this host.

A supervisor owns the slots of one host, and Nimbus decides which topology belongs on each slot. This package fetches
the code (`code/`), starts one worker process per slot (`processes`), and drives each slot by a pure state machine
(`slots/`). The daemon around them observes the processes, steps the state machines, and executes their actions.

Invariants
- At most one live worker per slot: a slot starts a process only when its last one is known to be gone.
- Workers outlive their supervisor. It finds them again by pid, start time and boot id, never by pid alone.
- No orphans: a worker's whole process group ends with it, and a worker that is no longer needed is stopped.
- While Nimbus is silent, nothing changes, except that dead workers restart from the last assignment, which is on disk.
- Slow is not dead: a worker is replaced only if it is stopped, or if it neither makes progress nor uses the CPU.

Used by the command line and LocalCluster(processes=True). Workers and Nimbus are other processes, and this package
communicates with them only through messaging. No other package starts workers or daemons. `editor` and `storm` start
processes of their own, such as previews and shell components.

`core.py` decides for the whole supervisor and `slots/slot.py` for one slot; the daemon and the simulator carry out the
decisions. An exit is noticed at once through a pidfd; where Python or the kernel has none, a thread polls every 50 ms.
A healthy worker that was killed is restarted at once; a worker that keeps crashing is restarted after growing delays of
up to 60 s.

`code/environments.py` lets uv build one environment for each set of required packages. It does so during the load
check, so a build that fails changes nothing that runs. rainband itself comes from the supervisor's Python, so a worker
always has its supervisor's version.

`copies/` keeps the state files of this host on a second one.

`slots/spares.py` keeps processes that have imported the code, so that a new worker need not.

`resources/host_shares.py` sets each worker's threads and GPUs. Nimbus only counts GPUs; `resources/devices.py` chooses
them.

A worker proves that it is alive by a counter in shared memory that its loop increments. A thread could not prove that,
because it would go on while the loop is stuck. Beside the counter is the number of the task that is running, so the
supervisor knows whom to name when the counter stands still. A signal makes the worker print its stack, even out of a C
call.

Nothing can guarantee that a task never runs in two places: a machine may sleep in the middle of a call. So each owner
of a task gets a higher fencing token (`runtime/host/fencing.py`), and whatever the component writes to can refuse the
former owner. The token is made of what exists anyway: the submission, the version of the assignment, and a count of the
workers that the supervisor has started.
"""
