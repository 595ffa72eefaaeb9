"""Finds what limits the speed of a topology: names the component in one sentence, and suggests a fix. Pure.

Whatever feeds a slow bolt is blocked, up to the spouts. So if no spout is blocked, the source is the limit. Otherwise
the bottleneck is the bolt that works without a pause. The tasks of a worker take turns on one loop: that loop is full,
and one bolt fills most of it. For async and blocking bolts, which run outside the loop, the number of concurrent calls
is at its limit.

>>> lines = ComponentStatistics("lines", kind="spout", tasks=1)
>>> print(diagnose(Statistics("wc", window_s=5.0, components={"lines": lines})).text)
Keeping up, with spare capacity: `lines` is waiting for new rows 100% of the time.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

from msgspec import structs

from rainband.records.health import Hint, see
from rainband.records.heartbeats import ADAPTIVE_PENDING, CREDIT, HELD_ROWS, LATE_ACKS, MAX_PENDING
from rainband.records.placement import TopologyStatus
from rainband.records.statistics import (
    Cause,
    ComponentStatistics,
    Diagnosis,
    Statistics,
    TaskStatistics,
    WorkerLoad,
)
from rainband.runtime.health.open_results import describe_open_results
from rainband.runtime.health.plan_facts import USUAL_TERMS, ComponentTerms, DivisionTerms, SourceTerms, Terms

WINDOW_MIN_S = 1.0  # shorter observations prove nothing
HELD_BACK = 0.25  # of the time: a spout that is blocked for less is not held back
FULL = 0.75  # of the time: a loop, or a task outside it, that has no room left
FULL_CPU = 0.9  # a loop that computes or waits for a processor, in user code or between calls
MOST = 0.6  # of what a full loop does: then one bolt is to blame
HOT_TASK = 1.4  # as a multiple of the tuples that an even distribution would give the task
HOT_BUSY = 0.5  # of the time: a task that is busy for less could take more tuples
HOT_KEY = 0.25  # of the tuples of its task
FAILS = 0.5  # of its tuples: the bolt has a bug, or a service that it needs is down
FAILS_MIN = 1.0  # per second
WAITS = 0.15  # of the time in calls that neither compute nor wait for a processor
HAS_ROOM = 0.5  # a worker whose loop is busy for less of its time
STARVED = 0.4  # of the time without a processor, although there is work
QUEUE_S = 1.0  # of work that waits for a busy task: it does not keep up
SOME_WORK = 0.1  # of the time: a task that is busy for less does not fill its worker
LAG_S = 10.0  # of rows that wait in a source: the topology does not keep up
UNWRITTEN_S = 3.0  # that rows wait in a sink, beyond two checkpoint intervals: their results are late
CHEAP_S = 0.0002  # per call: beside a longer one, it does not matter whether the tuple came from another worker
UNEVEN = 10  # the slowest hundredth of calls, as a multiple of the usual one: then both are shown
UNORDERED = "If the order does not matter, pass parallelism=2, which lets it scale."
READ_MORE = "Read more per call, or add tasks and workers with rebalance -p."
UNBLOCK = "If it waits for data there, set blocking = True, or return at once when there is no row."
WAITING_SPOUTS = 0.3  # of a worker's time. They get about half of it while other tasks have work
SLOW_FUNCTIONS = 0.4  # of a full worker's time. Beside a backlog, served functions get no more than half of it
SLOW_ROWS = 0.55  # of that time. Rows get so much only if the functions leave some of their half unused
SLOWER_BOLT = 1.5  # a bolt that is this many times as busy as those spouts is the bottleneck instead
SLOW_ROW_S = 0.001  # in next_tuple: a spout that needs less for a row does not wait
UNDIVIDED = "Its grouping or topology.max.task.parallelism rules out more tasks. Change that, or make it faster."
LIMIT_CURES = {
    MAX_PENDING: "If its calls are slow, raise topology.max.spout.pending.",
    ADAPTIVE_PENDING: "If its calls are slow, raise topology.message.timeout.secs, which bounds its pending rows.",
    CREDIT: "If the network between its workers is slow, raise topology.executor.receive.buffer.size.",
    LATE_ACKS: "It continues when its oldest rows are finished, because their acks wait for that.",
}


def diagnose(statistics: Statistics, has_budget: bool = False, terms: Terms = USUAL_TERMS) -> Diagnosis:
    """Find what limits the topology, judging by its last seconds. With `has_budget`, its state is on disk."""
    if (still := _not_at_work(statistics)) is not None:
        return still
    failing = [c for c in statistics.components.values() if c.kind != "spout" and _fails(c)]
    if failing:
        return _failing(statistics, max(failing, key=lambda bolt: (bolt.failed_per_s, bolt.retrying)))
    spouts = {name: spout for name, spout in statistics.components.items() if spout.kind == "spout"}
    raising = next((name for name, spout in spouts.items() if spout.raising), None)
    if raising is not None:
        text = f"`{raising}` is backing off because next_tuple is raising exceptions."
        return Diagnosis.of(Cause.FAILING, text, see("errors", statistics.name, raising), raising)
    held_back = max(spouts.values(), key=lambda spout: spout.blocked)
    places = full_places(statistics)
    loads = [load for load in statistics.worker_loads if (load.host, load.port) in places]
    waits_for_turn = any(task.component in spouts and (task.host, task.port) in places for task in statistics.tasks)
    beside = [task for task in statistics.tasks if task.concurrency > 0 and task.busy >= FULL]
    # A queue takes a while to fill, and until then no spout is held back.
    crowded = [task for task in statistics.tasks if (task.host, task.port) in places and task.busy >= SOME_WORK]
    piles_up = any(task.queued > task.concurrency + QUEUE_S * task.executed_per_s for task in beside + crowded)
    if (sink := _slow_writes(statistics, terms)) is not None:
        return sink
    # Calls fill the time that the rows leave while they wait for a bolt outside the loop.
    waits_outside_loop = bool(beside) and (held_back.blocked >= HELD_BACK or piles_up)
    if not waits_outside_loop and (serving := _diagnose_serving(statistics, loads, terms, held_back)) is not None:
        return serving
    if (waiting := _waiting_spout(statistics)) is not None:
        return waiting
    if held_back.blocked < HELD_BACK and not waits_for_turn and not piles_up:
        busiest = max(spouts.values(), key=lambda spout: (spout.holds_rows, spout.busy, spout.emitted_per_s))
        return _slow_source(busiest, _unwritten_rows(statistics, terms) or _unread_rows(spouts.values()))
    if beside:
        return _slow_bolt(statistics, max(beside, key=lambda task: task.busy).component, [], terms)
    parts: dict[str, float] = {}
    for task in statistics.tasks:
        if task.concurrency == 0 and (task.host, task.port) in places:
            parts[task.component] = parts.get(task.component, 0.0) + task.busy
    if not parts and (hold := _held_for_order(statistics, held_back.component, terms)) is not None:
        return hold
    if not parts:
        return (_full_budget(statistics) if has_budget else None) or _pending_limit(statistics, held_back)
    first, *others = sorted(parts, key=lambda name: parts[name], reverse=True)
    if parts[first] < MOST * sum(parts.values()) and _hot_task(statistics, first) is None:
        shares = {name: parts[name] / sum(parts.values()) for name in (first, others[0])}
        return _with_crossing(_few_workers(statistics, loads, shares, terms), statistics, terms)
    diagnosis = _slow_source(spouts[first]) if first in spouts else _slow_bolt(statistics, first, loads, terms)
    return _with_crossing(diagnosis, statistics, terms)


def _with_crossing(diagnosis: Diagnosis, statistics: Statistics, terms: Terms) -> Diagnosis:
    """Add to the cure of full loops that more tasks of a spout would keep its tuples in their workers, if so."""
    if diagnosis.cause is Cause.HOT_KEY:  # its task is the limit, wherever the tuples come from
        return diagnosis
    is_bolt = diagnosis.cause in (Cause.SLOW_BOLT, Cause.SLOW_SINK)
    if is_bolt and statistics.components[diagnosis.component].latency.p50_s >= CHEAP_S:
        return diagnosis
    places: dict[str, set[tuple[str, int]]] = {name: set() for name in statistics.components}
    for task in statistics.tasks:
        places[task.component].add((task.host, task.port))
    for name, spout in statistics.components.items():
        known = terms.of(name)
        for bolt in known.shuffles_to if spout.kind == "spout" else ():
            workers = len(places[bolt])
            if spout.tasks < workers <= known.most_tasks and statistics.components[bolt].latency.p50_s < CHEAP_S:
                if terms.find_refusal and terms.find_refusal(None, {name: workers}):
                    continue
                advice = _advise_on_crossing(statistics, terms, name, workers)
                if not is_bolt:
                    return structs.replace(diagnosis, cure=f"{advice} {diagnosis.cure}")
                cure = re.sub(r": (rainband .*)", r" (\1).", diagnosis.cure)  # a full stop must not touch the command
                return structs.replace(diagnosis, cure=f"{cure} {advice}")
    return diagnosis


def _advise_on_crossing(statistics: Statistics, terms: Terms, spout: str, tasks: int) -> str:
    division = terms.divide(tasks)
    advice = f"give it {tasks} tasks to reduce traffic between workers"
    if spout in division.gains and tasks == statistics.workers_wanted:
        return f"As for `{spout}`, {advice} (rainband rebalance {statistics.name} -p {tasks})."
    advice = f"If `{spout}` can split its input, {advice} (rainband rebalance {statistics.name} -e {spout}={tasks})."
    return f"{advice} {_describe_risk(division, spout)}".rstrip()


def _describe_risk(division: DivisionTerms, name: str) -> str:
    """Return the sentence that says why `-p` gives a component no second task, or ""."""
    return f"-p keeps `{name}` in one task, because {division.risks[name]}." if name in division.risks else ""


def advise_on_backlog(statistics: Statistics, component: ComponentStatistics) -> str | Hint:
    """Return the next step for a component that is falling behind."""
    diagnosis = statistics.diagnosis
    if statistics.status is TopologyStatus.INACTIVE:
        return f"It is deactivated. To resume: rainband activate {statistics.name}"
    if diagnosis.cause is Cause.SLOW_SOURCE and UNBLOCK not in diagnosis.cure:
        return READ_MORE if component.kind == "spout" else "Make it faster."
    lead = "" if diagnosis.component in ("", component.component) else f"The bottleneck is `{diagnosis.component}`. "
    return diagnosis.hint or f"{lead}{diagnosis.cure}" or see("monitor", statistics.name)


def full_places(statistics: Statistics) -> set[tuple[str, int]]:
    """The hosts and ports of the workers whose loops have no room left."""
    loads = statistics.worker_loads
    return {(load.host, load.port) for load in loads if load.loop >= FULL or load.cpu + load.starved >= FULL_CPU}


def _not_at_work(statistics: Statistics) -> Diagnosis | None:
    """The reason why nothing can be said about its speed, if there is one."""
    if statistics.is_finished:
        if open_results := describe_open_results(statistics):
            return Diagnosis(Cause.FINISHED, f"This run is done. {open_results}")
        return Diagnosis(Cause.FINISHED, "Everything is done: the sources have ended, and nothing is pending.")
    missing = statistics.slots_missing
    if missing and statistics.status is TopologyStatus.WAITING:
        text = f"Waiting for {missing} more {'slot' if missing == 1 else 'slots'}."
        return Diagnosis(Cause.MISSING_WORKERS, text, how_to_add_slots(missing))
    if statistics.is_copying:
        return Diagnosis(Cause.PAUSED, "Its state is being copied for a rebalance. The spouts pause only after that.")
    if statistics.status is not TopologyStatus.ACTIVE:
        return Diagnosis(Cause.PAUSED, f"The spouts are paused: the topology is {statistics.status}.")
    running, wanted = statistics.workers_running, statistics.workers_wanted
    if (loading := still_loading(statistics)) is not None:
        return loading
    if running < wanted:
        ended = next((worker for worker in statistics.workers if worker.note and worker.state != "RUNNING"), None)
        why = f"; the one on {ended.host}:{ended.port} died: {ended.note}" if ended is not None else ""
        cure = see("errors", statistics.name) if why else ""
        return Diagnosis.of(Cause.MISSING_WORKERS, sentence(f"{running} of {wanted} workers are running{why}"), cure)
    if statistics.window_s < WINDOW_MIN_S or not any(c.kind == "spout" for c in statistics.components.values()):
        return Diagnosis(Cause.STARTING, "It has just started.")
    return None


def still_loading(statistics: Statistics) -> Diagnosis | None:
    """Name the components that workers are importing, opening or preparing, if there are any."""
    names = sorted({worker.loading for worker in statistics.workers if worker.loading})
    if not names:
        return None
    running = f"{statistics.workers_running} of {statistics.workers_wanted} workers are running"
    text = f"{running}; {listed([f'`{name}`' for name in names])} {'is' if len(names) == 1 else 'are'} loading."
    return Diagnosis(Cause.MISSING_WORKERS, text, f"To see where: rainband stacks {statistics.name}", names[0])


def how_to_add_slots(count: int) -> str:
    return f"To add them: rainband supervisor --slots {count} --nimbus HOST:PORT"


def waits_for_hosts(supervisors: Sequence[str], reason: str, cure: str) -> Diagnosis:
    """Explain that no other host takes over from these, which are down."""
    return Diagnosis(Cause.MISSING_WORKERS, f"Waiting for {listed(supervisors)}, because {reason}.", cure)


def _fails(bolt: ComponentStatistics) -> bool:
    if bolt.retrying > bolt.executed_per_s:  # beside state, bolts and sinks try again in place
        return True
    return bolt.failed_per_s >= FAILS_MIN and bolt.failed_per_s >= FAILS * bolt.executed_per_s


def _failing(statistics: Statistics, bolt: ComponentStatistics) -> Diagnosis:
    name = bolt.component
    text = f"`{name}` is failing"
    if bolt.failed_per_s:
        text += f" {percent(min(1.0, bolt.failed_per_s / max(bolt.executed_per_s, FAILS_MIN)))} of its tuples"
    waiting = bolt.retrying or statistics.retrying  # without state, they wait in the spouts
    text += f"; {waiting:,} rows are waiting for a retry." if waiting else "."
    return Diagnosis.of(Cause.FAILING, text, see("errors", statistics.name, name), name)


def _slow_source(spout: ComponentStatistics, backlog: str | Hint = "") -> Diagnosis:
    """Explain that nothing holds the spouts back. `backlog` says where rows wait nevertheless."""
    name = spout.component
    if spout.holds_rows:
        return Diagnosis(Cause.SLOW_SOURCE, describe_held_rows(name), component=name)
    if spout.busy >= FULL:
        text = f"The source is the limit: `{name}` spends {percent(spout.busy)} of its time in next_tuple."
        return Diagnosis.of(Cause.SLOW_SOURCE, text, backlog or f"{READ_MORE} {UNBLOCK}", name)
    idle = f"{percent(1.0 - spout.busy - spout.blocked)} of the time."
    if backlog := backlog or _unread_rows([spout]):
        text = f"The source is the limit: `{name}` has nothing to emit {idle}"
        return Diagnosis.of(Cause.SLOW_SOURCE, text, backlog, name)
    text = f"Keeping up, with spare capacity: `{name}` is waiting for new rows {idle}"
    return Diagnosis(Cause.SLOW_SOURCE, text, component=name)


def _waiting_spout(statistics: Statistics) -> Diagnosis | None:
    """Explain that spouts spend much of a worker's time in next_tuple, without computing."""
    spouts = [task for task in statistics.tasks if statistics.components[task.component].kind == "spout"]
    slow = [task for task in spouts if task.busy > SLOW_ROW_S * task.emitted_per_s]
    bolts = [task for task in statistics.tasks if statistics.components[task.component].kind == "bolt"]
    # Calls off the loop also count as busy while such a spout delays their results.
    busiest_bolt = max([task.busy for task in bolts if not task.concurrency], default=0.0)
    for load in statistics.worker_loads:
        tasks = [task for task in slow if (task.host, task.port) == (load.host, load.port)]
        busy = sum(task.busy for task in tasks)
        if min(busy, load.loop - load.cpu - load.starved) >= WAITING_SPOUTS and busiest_bolt < SLOWER_BOLT * busy:
            name = max(tasks, key=lambda task: task.busy).component
            if statistics.components[name].busy >= FULL:
                return _slow_source(statistics.components[name])
            text = f"`{name}` holds up its worker, which spends {percent(min(1.0, busy))} of its time in next_tuple."
            return Diagnosis(Cause.SLOW_SOURCE, text, UNBLOCK, name)
    return None


def describe_held_rows(spout: str) -> str:
    return f"In `{spout}`, {HELD_ROWS}."


def _unread_rows(spouts: Iterable[ComponentStatistics]) -> str:
    """Say that a source has a backlog, or ''."""
    for spout in spouts:
        if spout.lag and spout.lag > LAG_S * max(1.0, spout.emitted_per_s) and spout.busy < FULL:
            return f"But {spout.lag:,} rows are waiting in the source of `{spout.component}`."
    return ""


def _unwritten_rows(statistics: Statistics, terms: Terms) -> str | Hint:
    """Say that results are late, or ''. Spouts keep reading meanwhile, so they look as if nothing were wrong."""
    for name, sink in statistics.components.items():
        if terms.of(name).is_sink and sink.row_age_s > UNWRITTEN_S + 2 * terms.checkpoint_interval_s:
            waited = f"But rows have waited {sink.row_age_s:.0f} s for `{name}` to write them"
            if sink.call_s or sink.retrying:
                return f"{waited}."
            return see("checkpoints", statistics.name, advice=f"{waited}, because their checkpoint is not complete.")
    return ""


def _slow_writes(statistics: Statistics, terms: Terms) -> Diagnosis | None:
    """Explain that batches pile up at a sink. It writes outside the loop, so no task looks busy."""
    for name, sink in statistics.components.items():
        behind_s = sink.row_age_s - sink.call_s
        if sink.call_s and not sink.retrying and behind_s > LAG_S + 2 * terms.checkpoint_interval_s:
            text = f"`{name}` is the bottleneck: rows wait {sink.row_age_s:.0f} s for its writes."
            cure = "Make its writes faster"
            cure += ", or give it more tasks." if terms.of(name).divides else "."
            return Diagnosis(Cause.SLOW_SINK, text, cure, name)
    return None


def _diagnose_serving(
    statistics: Statistics, loads: Sequence[WorkerLoad], terms: Terms, spout: ComponentStatistics
) -> Diagnosis | None:
    """Explain that served functions are the limit, or are all that is left to do."""
    if (function := _slow_function(statistics, loads, terms)) is not None:
        return function
    if not statistics.drained:
        return None
    names = listed([f"`{name}`" for component in statistics.components.values() for name in component.functions])
    text = f"The sources have ended, and it keeps serving {names}."
    return Diagnosis(Cause.SLOW_SOURCE, text, component=spout.component)


def _slow_function(statistics: Statistics, loads: Sequence[WorkerLoad], terms: Terms) -> Diagnosis | None:
    """Explain that the calls of a served function fill one of the full loops of `loads`, if they do."""
    for load in loads:
        tasks = [task for task in statistics.tasks if (task.host, task.port) == (load.host, load.port)]
        busy = sum(task.busy_serving for task in tasks)
        busy_with_rows = sum(task.busy - task.busy_serving for task in tasks if task.concurrency == 0)
        if busy >= SLOW_FUNCTIONS and busy_with_rows < SLOW_ROWS:
            bolt = statistics.components[max(tasks, key=lambda task: task.busy_serving).component]
            name, function = max(bolt.functions.items(), key=lambda item: item[1].busy)
            text = (
                f"The function `{name}` of `{bolt.component}` is the bottleneck: calls take {percent(min(1.0, busy))} "
                f"of a worker's time, and are answered after {milliseconds(function.latency.p50_s)}."
            )
            if not terms.of(bolt.component).divides:
                return Diagnosis(Cause.SLOW_BOLT, text, UNDIVIDED, bolt.component)
            cure = _more_workers(statistics, terms, loads, bolt.component, bolt.tasks)
            return Diagnosis(Cause.SLOW_BOLT, text, cure, bolt.component)
    return None


def _slow_bolt(statistics: Statistics, name: str, loads: Sequence[WorkerLoad], terms: Terms) -> Diagnosis:
    """Explain that `name` fills the loops of `loads`, or cannot start more calls outside its loop."""
    hot = _hot_task(statistics, name)
    if hot is not None:
        key = next(iter(hot.hot_keys))
        part = hot.executed_per_s / statistics.components[name].executed_per_s
        why = f"task {hot.task} gets {percent(part)} of its tuples, because of the key '{key}'"
        text = f"`{name}` is the bottleneck: {why}."
        cure = "More tasks will not help. Use partial_key_grouping, or a key that spreads the load."
        known = terms.of(name)
        if statistics.components[name].state is not None or known.is_sink or known.is_step:  # keys cannot be split
            cure = f"More tasks will not help. Use a key that spreads the load{_combining(known)}."
        return Diagnosis(Cause.HOT_KEY, text, cure, name, hot.task, key)
    tasks = [task for task in statistics.tasks if task.component == name]
    calls = statistics.components[name].latency
    busy = percent(max(task.busy for task in tasks))
    text = f"`{name}` is the bottleneck: {busy} busy, {milliseconds(calls.p50_s)} per call"
    if calls.p99_s > UNEVEN * calls.p50_s:  # then the few slow ones may take most of the time
        text += f", but {milliseconds(calls.p99_s)} for some"
    waiting = _waiting_for(statistics, name)
    text += f"; {listed(waiting)} {'is' if len(waiting) == 1 else 'are'} waiting for it." if waiting else "."
    sink = not any(edge.source == name for edge in statistics.edges)
    cure = _cure(statistics, tasks, loads, terms)
    return Diagnosis(Cause.SLOW_SINK if sink else Cause.SLOW_BOLT, text, cure, name)


def _combining(known: ComponentTerms) -> str:
    """How the senders of a bolt with a hot key could send fewer tuples."""
    if known.combines:
        return ""
    if known.is_sink or (known.waits and not known.is_step):
        return ", or pre-aggregate in an upstream bolt"
    if known.is_step:
        return '. If it keeps a total, pre-aggregate it: pass merge= to aggregate, or updates="latest"'
    return ". If it keeps a total, use a bolt from rainband.aggregates, which can pre-aggregate"


def _cure(statistics: Statistics, tasks: Sequence[TaskStatistics], loads: Sequence[WorkerLoad], terms: Terms) -> str:
    """How to let more calls of a component run at the same time."""
    known = terms.of(tasks[0].component)
    concurrency = tasks[0].concurrency
    idle = [load.loop - load.cpu - load.starved for load in loads]
    is_io_bound = bool(idle) and sum(idle) / len(idle) >= WAITS
    if known.in_order is not None:
        if concurrency > 1:
            first = f"Raise its max_in_flight, which is {concurrency}."
        else:
            first = "Its calls are I/O-bound: make them async." if is_io_bound else _full_machine(loads)
        return f"{first} {_scale_in_order(statistics, terms, known.in_order, needs_workers=not concurrency)}".lstrip()
    if concurrency > 1:
        return f"Raise its max_in_flight, which is {concurrency}{', or give it more tasks' if known.divides else ''}."
    if concurrency == 1:
        return "Give it more tasks: each has its own thread." if known.divides else UNDIVIDED
    if is_io_bound:
        if statistics.components[tasks[0].component].state is not None:  # it makes one call at a time
            return "Its calls are I/O-bound: move the I/O to a separate async or blocking bolt."
        more = " and give it more tasks" if known.divides else ""
        return f"Its calls are I/O-bound: make them async, or set blocking = True{more}."
    if not known.divides and len(tasks) <= statistics.workers_wanted:
        return _full_machine(loads) or UNDIVIDED
    return _more_workers(statistics, terms, loads, tasks[0].component, len(tasks))


def _scale_in_order(statistics: Statistics, terms: Terms, known: SourceTerms, needs_workers: bool) -> str:
    """How to give a step more tasks without losing the order of its rows."""
    if not known.source:
        cure = "It has one task to keep the order. Make it faster, or call it after key_by, which keeps it per key."
        return f"{cure} {UNORDERED}" if known.may_reorder else cure
    if known.follower:
        return (
            f"`{known.follower}` follows `{known.source}` task for task, to keep the order, so add tasks to both. If "
            f"the order does not matter, {known.spreading}, which spreads its rows evenly."
        )
    source = f"the source `{known.source}`, which has {known.tasks}"
    workers = statistics.workers_wanted
    if known.steps:
        count = max(known.tasks, workers + 1 if needs_workers else workers, 2)
        division = terms.divide(count)
        if known.steps[-1] in division.gains:
            advice = f"`{known.steps[-1]}` can follow its source task for task, which keeps the order"
            return _with_rebalance(advice, statistics, terms, count, {known.steps[-1]: count})
        option = f'parallelism="source" to {listed([f"`{name}`" for name in known.steps])}'
        cure = f"For one task per task of {source}, pass {option}."
        if known.tasks == 1:
            cure += " Also raise the parallelism of that source, if it can split its input."
            cure = f"{cure} {_describe_risk(division, known.source)}".rstrip()
        return f"`{known.steps[-1]}` has one task to keep the order. {cure} {UNORDERED}"
    if needs_workers and known.tasks > workers:
        return _with_rebalance("Spread it over more workers", statistics, terms, workers + 1, {})
    more = workers + 1 if needs_workers and known.tasks == workers else None
    advice = f"To keep the order, add tasks to {source}, if it can split its input"
    return _with_rebalance(advice, statistics, terms, more, {known.source: known.tasks + 1})


def _more_workers(statistics: Statistics, terms: Terms, loads: Sequence[WorkerLoad], name: str, tasks: int) -> str:
    if full := _full_machine(loads):
        return full
    workers, known = statistics.workers_wanted, terms.of(name)
    has_room = any(load.loop < HAS_ROOM for load in statistics.worker_loads)
    component = statistics.components[name]
    if has_room and component.kind == "bolt" and known.divides and component.tasks < workers <= known.most_tasks:
        return _with_rebalance("A worker has room, so give it more tasks", statistics, terms, None, {name: workers})
    more = workers + 1
    if tasks >= more:
        return _with_rebalance("Spread it over more workers", statistics, terms, more, {})
    executors = min(more, known.most_tasks)
    return _with_rebalance("Give it more tasks and workers", statistics, terms, more, {name: executors})


def _with_rebalance(
    advice: str, statistics: Statistics, terms: Terms, workers: int | None, executors: Mapping[str, int]
) -> str:
    """Add the command to the advice or, if Nimbus would refuse that, the reason. It has `-p` if that does as much."""
    count = workers or statistics.workers_wanted
    division = terms.divide(max(count, 2))
    can_divide = count > 1 and bool(division.gains) and executors.items() <= division.gains.items()
    if terms.find_refusal and (refusal := terms.find_refusal(workers, division.gains if can_divide else executors)):
        return sentence(f"{advice}. That is not possible yet: {refusal}")
    if can_divide:
        return f"{advice}: rainband rebalance {statistics.name} -p {count}"
    options = [f"-n {workers}"] if workers else []
    options += [f"-e {name}={tasks}" for name, tasks in executors.items()]
    command = f"rainband rebalance {statistics.name} {' '.join(options)}"
    if risks := " ".join(filter(None, [_describe_risk(division, name) for name in executors])):
        return f"{advice}. {risks} To add tasks anyway: {command}"
    return f"{advice}: {command}"


def _full_machine(loads: Sequence[WorkerLoad]) -> str:
    """What to do if workers lack processors, or '' if they do not."""
    starved = max((load.starved for load in loads), default=0.0)
    if starved < STARVED:
        return ""
    return f"Its machine is overloaded: its workers wait for a CPU {percent(starved)} of the time. Add a machine."


def _few_workers(
    statistics: Statistics, loads: Sequence[WorkerLoad], parts: Mapping[str, float], terms: Terms
) -> Diagnosis:
    """Explain that no component stands out in the full loops. `parts` are those that take most of their time."""
    full = "The worker is" if len(loads) == 1 else f"{len(loads)} workers are"
    shares = listed([f"{percent(part)} of the time in `{name}`" for name, part in parts.items()])
    tasks = max(component.tasks for component in statistics.components.values())
    name = next(iter(parts))
    cure = _more_workers(statistics, terms, loads, name, max(tasks, len(statistics.components)))
    ordered = next(filter(None, [terms.of(busy).in_order for busy in parts]), None)
    if ordered is not None and ordered.source:
        cure = _full_machine(loads) or _scale_in_order(statistics, terms, ordered, needs_workers=True)
    return Diagnosis(Cause.FEW_WORKERS, f"{full} saturated, and no single bolt is the cause: {shares}.", cure)


def _full_budget(statistics: Statistics) -> Diagnosis | None:
    """A bolt with state that waits although no bolt is busy, waits for a checkpoint to free its memory."""
    held = [one for one in statistics.components.values() if one.state is not None and one.blocked >= HELD_BACK]
    if not held:
        return None
    bolt = max(held, key=lambda one: one.blocked)
    text = f"`{bolt.component}` waits {percent(bolt.blocked)} of the time for its changed state to be written."
    return Diagnosis(Cause.PENDING_LIMIT, text, "Raise topology.state.memory.mb, or use a faster disk.", bolt.component)


def _held_for_order(statistics: Statistics, spout: str, terms: Terms) -> Diagnosis | None:
    """Explain that a spout waits for a retry in a step that scales with it, as it does after a rescaling."""
    for name in sorted(terms.of(spout).below & statistics.components.keys()):
        known = terms.of(name).in_order
        if known is not None and known.source and not known.steps and statistics.components[name].retrying:
            text = f"`{spout}` is waiting for rows that `{name}` is retrying, so that they stay in order."
            return Diagnosis.of(Cause.FAILING, text, see("errors", statistics.name, name), name)
    return None


def _pending_limit(statistics: Statistics, spout: ComponentStatistics) -> Diagnosis:
    count = f"{statistics.pending:,} " if statistics.pending else ""  # 0 if its rows have no message ids
    text = f"`{spout.component}` is waiting for {count}pending rows, and no bolt is busy."
    queued = max(statistics.components.values(), key=lambda component: component.queued)
    if queued.queued:
        text = f"{text[:-1]}; {queued.queued:,} tuples are queued at `{queued.component}`."
    cure = _full_machine(statistics.worker_loads) or LIMIT_CURES.get(spout.read_limit, LIMIT_CURES[MAX_PENDING])
    return Diagnosis(Cause.PENDING_LIMIT, text, cure, spout.component)


def _hot_task(statistics: Statistics, name: str) -> TaskStatistics | None:
    """The task that gets far more than its share of the tuples, if a frequent key is the reason."""
    tasks = [task for task in statistics.tasks if task.component == name]
    if len(tasks) < 2:
        return None
    hottest = max(tasks, key=lambda task: task.executed_per_s)
    fair = sum(task.executed_per_s for task in tasks) / len(tasks)
    hot = any(part >= HOT_KEY for part in hottest.hot_keys.values())
    return hottest if hot and hottest.busy >= HOT_BUSY and hottest.executed_per_s >= HOT_TASK * fair else None


def _waiting_for(statistics: Statistics, name: str) -> list[str]:
    """The components upstream of `name` that are held back, the nearest first."""
    found: list[str] = []
    todo = [name]
    while todo:
        target = todo.pop(0)
        for edge in statistics.edges:
            if edge.target == target and edge.source not in found and edge.source != name:
                found.append(edge.source)
                todo.append(edge.source)
    components = statistics.components
    return [f"`{source}`" for source in found if source in components and components[source].blocked >= HELD_BACK]


def percent(part: float) -> str:
    """0.937 as "94%"."""
    return f"{100 * part:.0f}%"


def milliseconds(seconds: float) -> str:
    """Three digits: "0.012 ms", "4.31 ms", "123 ms", "12.5 s"."""
    value, unit = (seconds, "s") if seconds >= 10.0 else (seconds * 1000.0, "ms")
    return f"{value:.{3 if value < 1 else 2 if value < 10 else 1 if value < 100 else 0}f} {unit}"


def listed(names: Sequence[str]) -> str:
    """a, b and c."""
    return " and ".join([", ".join(names[:-1]), names[-1]] if len(names) > 1 else names)


def sentence(text: str) -> str:
    """The text on one line, with a full stop unless it ends as a sentence already."""
    text = " ".join(text.split())
    return text if text.endswith((".", "?", "!")) else f"{text}."
