"""What `rainband monitor` prints: lines that fit the terminal, out of the statistics of a topology."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from rich.cells import cell_len

from rainband.cli.text.failures import held_rows, labelled, late_rows, slow_states
from rainband.cli.text.output import lay_out_table, one_line
from rainband.cli.text.timeline import describe_event, fold_old_errors
from rainband.core.durations import describe_duration
from rainband.records.health import Finding, see, text_of
from rainband.records.heartbeats import EventClock
from rainband.records.statistics import Cause
from rainband.runtime.health.diagnosis import percent, sentence

if TYPE_CHECKING:
    from rainband.records.events import Event
    from rainband.records.history import HistoryPoint
    from rainband.records.statistics import ComponentStatistics, Diagnosis, Statistics, TaskStatistics

NUMBER_WIDTH = 6  # of what `number` and `latency` make
FLOW = ("tasks", "in/s", "out/s", "p50", "p99", "queued", "busy", "blocked", "errors")
WIDEST_NAME = 24
TEXTS = ("component", "worker", "state", "hot key", "waits for", "sink", "delivery", "function")
STANDS_S = 2.0  # a clock that has not moved for longer stands still
DAY_S = 86400.0
ALL_VERSIONS = "DEAD and LATE cover all versions. The other totals cover only this one."
FIRST_DATE = 1e8  # event times below are no dates, but numbers of a test


def headline(now: Statistics, width: int) -> str:
    """Name, status, workers, the verdict, and the reasons for it."""
    from rainband.client.running import status_text

    workers = f"{now.workers_running} of {now.workers_wanted} workers"
    silent = [f"{name} silent for {seconds:.0f} s" for name, seconds in now.silent.items()]
    first = [f"{now.name} {status_text(now)}", workers, f"up {describe_duration(now.uptime_s)}", *silent]
    texts = [f"{', '.join(first)}: {now.health.verdict}", *explanations(now)]
    if has_earlier_totals(now):
        texts.append(ALL_VERSIONS)
    return "\n".join([line for text in texts for line in textwrap.wrap(one_line(text), width, break_long_words=False)])


def has_earlier_totals(now: Statistics) -> bool:
    """Whether it has dead letters or late rows that may be those of an earlier version."""
    return now.spans_versions and bool(now.dead_letters or now.late)


def explanations(now: Statistics) -> list[str]:
    """What is wrong, the worst first, then what limits the speed, and the late rows of earlier minutes."""
    is_said = any(finding.text == now.diagnosis.text for finding in now.health.findings)
    if now.diagnosis.cause is Cause.FAILING:
        is_said = is_said or any(finding.component == now.diagnosis.component for finding in now.health.findings)
    is_advised = any(finding.cure.endswith(now.diagnosis.cure) for finding in now.health.findings)
    limit = now.diagnosis.text if is_advised else _with_cure(now.diagnosis, now)
    texts = [_with_cure(finding, now) for finding in now.health.findings]
    texts += ["" if is_said else limit, now.standstill, *held_rows(now)]
    if all(finding.kind != "late_rows" for finding in now.health.findings):
        texts += late_rows(now)
    texts += [*slow_states(now), now.scaling and sentence(f"Last decision: {now.scaling}")]
    return [labelled(text, now) for text in dict.fromkeys(map(one_line, texts)) if text]


def _with_cure(found: Finding | Diagnosis, now: Statistics) -> str:
    """A command needs the stored name of a component of SQL, which tells people nothing. So leave that out."""
    if (hint := found.hint) is None:
        return f"{found.text} {found.cure}"
    topology, *more = hint.arguments
    shown = [argument for argument in more if argument not in now.labels]
    return f"{found.text} {text_of(see(hint.command, topology, *shown, advice=hint.advice))}"


def name_counts(now: Statistics) -> tuple[str, str]:
    """Return the labels of acked and of pending rows. A checkpoint acks a row while its tuples may still be queued."""
    if now.acked_when == "saved":
        return "checkpointed", "unsaved"
    return "acked", "pending"


def summary(now: Statistics, width: int) -> tuple[str, str]:
    """The header and the line of the numbers that matter most. Lag, retries and late rows only if there are any."""
    acked, pending = name_counts(now)
    cells = {
        "emitted/s": number(now.emitted_per_s + now.untracked_per_s),
        f"{acked}/s": number(now.acked_per_s),
        "p50": latency(now.latency.p50_s),
        "p99": latency(now.latency.p99_s),
        pending: number(now.pending),
        "retrying": number(now.retrying),
        "lag": number(now.lag or 0),
        "failed": number(now.failed),
        "dead": number(now.dead_letters),
        "late": number(now.late),
        "lost": number(now.lost),
        "errors": number(now.errors),
    }
    if now.lag is None:
        del cells["lag"]
    if now.retrying == 0:
        del cells["retrying"]
    if now.late == 0:
        del cells["late"]
    needed = sum(max(len(name), NUMBER_WIDTH) for name in cells) + 2 * (len(cells) - 1)
    gap = 2 if needed <= width else 1
    table = lay_out_table([*cells], [[*cells.values()]], right=cells, gap=gap, min_width=NUMBER_WIDTH)
    header, line = table.split("\n")
    return header, line


def past(
    points: Sequence[HistoryPoint], labels: tuple[str, str] = ("acked", "pending"), events: Sequence[Event] = ()
) -> str:
    """A line for each point of the history, with the local time at its end, and the events between them.

    `labels` are from `name_counts`.
    """
    acked, pending = labels
    names = ("until", "emitted/s", f"{acked}/s", "p50", "p99", pending, "failed", "dead", "late", "lost", "errors")
    rows = []
    for point in points:
        seconds = point.seconds or 1.0
        rows.append((
            _day_and_time(point.at),
            number((point.emitted + point.untracked) / seconds),
            number(point.acked / seconds),
            latency(point.latency.p50_s),
            latency(point.latency.p99_s),
            number(point.pending),
            number(point.failed),
            number(point.dead_letters),
            number(point.late),
            number(point.lost),
            number(point.errors),
        ))
    header, *point_lines = columns(names, rows, 80).split("\n")
    timed_lines = [(point.at, line) for point, line in zip(points, point_lines, strict=True)]
    for event in fold_old_errors(events):
        timed_lines.append((event.at, f"{_day_and_time(event.at)}  * version {event.version}: {describe_event(event)}"))
    lines = [line for _, line in sorted(timed_lines, key=lambda timed: timed[0])]
    return "\n".join([header, *lines] if points else lines)


def _day_and_time(at: float) -> str:
    return datetime.fromtimestamp(at, UTC).astimezone().strftime("%a %H:%M:%S")


def components(now: Statistics, width: int) -> str:
    """A line for each component, in the order of the flow."""
    rows = []
    more = ("dead", "late") if any(one.dead_letters or one.late for one in now.components.values()) else ()
    calls = ("calls",) if any(component.calls_in_flight for component in now.components.values()) else ()
    held = ("held",) if any(component.held for component in now.components.values()) else ()
    for name in in_order(now):
        component = now.components[name]
        extra = [number(component.held)] if held else []
        extra += [number(component.calls_in_flight)] if calls else []
        extra += [number(component.dead_letters), number(component.late)] if more else []
        rows.append((name, number(component.tasks), *flow(component, component.kind == "spout"), *extra))
    return columns(("component", *FLOW, *held, *calls, *more), rows, width, ("p50",) if more or calls or held else ())


def sinks(now: Statistics, width: int) -> str:
    """A line for each sink, with the delay from reading a row to writing its result. Empty without sinks."""
    rows = []
    for name in in_order(now):
        sink = now.components[name]
        if sink.delivery:
            rows.append((name, sink.delivery.replace("-", " "), latency(sink.delay.p50_s), latency(sink.delay.p99_s)))
    return columns(("sink", "delivery", "delay p50", "delay p99"), rows, width) if rows else ""


def functions(now: Statistics, width: int) -> str:
    """A line for each served function, with its calls, errors and latency. Empty without any."""
    rows = []
    for component in in_order(now):
        for name, one in now.components[component].functions.items():
            counts = map(number, (one.calls_per_s, one.calls, one.invalid, one.errors, one.timeouts))
            rows.append((name, *counts, latency(one.latency.p50_s), latency(one.latency.p99_s)))
    header = ("function", "calls/s", "calls", "invalid", "errors", "timeouts", "p50", "p99")
    return columns(header, rows, width) if rows else ""


def time_and_state(now: Statistics, width: int, wall: float) -> str:
    """A line for each component with an event clock or state: how far it is, what holds it back, what it keeps."""
    rows = []
    for name in in_order(now):
        at, kept = now.components[name].event_clock, now.components[name].state
        if at is None and kept is None:
            continue
        at = at or EventClock()
        sizes = ("-",) * 4
        if kept is not None:
            sizes = (number(kept.keys), number(kept.windows), number(kept.timers), number(kept.bytes))
        # Where no row has a time and nothing waits for one, it is normal that the clocks have never moved.
        used = at.clock is not None or now.standstill != ""
        stands = used and at.held_by != "" and at.still_s >= STANDS_S and not now.drained
        rows.append((
            name,
            "-" if at.clock is None else moment(at.clock, wall),
            "-" if at.clock is None or not 0 <= wall - at.clock < DAY_S else describe_duration(wall - at.clock),
            *sizes,
            at.held_by if stands else "",
            moment(wall - at.still_s, wall) if stands else "",
        ))
    names = ("component", "event time", "behind", "keys", "windows", "timers", "bytes", "waits for", "since")
    return columns(names, rows, width, ("behind", "timers"))


def moment(at: float, wall: float) -> str:
    """A local time: with the date if it is not of today's hours, and small numbers as they are."""
    if at < FIRST_DATE:
        return f"{at:g}"
    text = "%H:%M:%S" if abs(wall - at) < DAY_S / 2 else "%Y-%m-%d %H:%M"
    return datetime.fromtimestamp(at, UTC).astimezone().strftime(text)


def tasks(now: Statistics, width: int) -> str:
    """A line for each task: where it runs, what it does, and its most frequent key."""
    place = {name: position for position, name in enumerate(in_order(now))}
    rows = []
    for task in sorted(now.tasks, key=lambda task: (place.get(task.component, 0), task.task)):
        where = f"{task.host}:{task.port}" if task.port else "-"
        keys = ", ".join([f"{one_line(key)} {percent(part)}" for key, part in list(task.hot_keys.items())[:1]])
        is_spout = now.components[task.component].kind == "spout"
        rows.append((task.component, str(task.task), where, *flow(task, is_spout), keys))
    return columns(("component", "task", "worker", *FLOW[1:], "hot key"), rows, width, ("errors", "p50"))


def workers(now: Statistics, width: int) -> str:
    """A line for each worker."""
    loads = {(load.host, load.port): load for load in now.worker_loads}
    rows = []
    for worker in now.workers:
        load = loads.get((worker.host, worker.port))
        rows.append((
            f"{worker.host}:{worker.port}",
            str(worker.pid or "-"),
            worker.state.lower(),
            percent(load.loop) if load is not None else "-",
            percent(load.cpu) if load is not None else "-",
            f"{worker.rss_bytes / 1e6:,.0f} MB",
            number(worker.pending),
            str(worker.restarts),
            describe_duration(worker.uptime_s),
        ))
    _, pending = name_counts(now)
    return columns(("worker", "pid", "state", "busy", "cpu", "memory", pending, "restarts", "up"), rows, width)


def flow(part: ComponentStatistics | TaskStatistics, is_spout: bool) -> tuple[str, ...]:
    """The cells that components and tasks have in common: those of FLOW without the number of tasks."""
    return (
        "-" if is_spout else number(part.executed_per_s),
        number(part.emitted_per_s),
        latency(part.latency.p50_s),
        latency(part.latency.p99_s),
        "-" if is_spout else number(part.queued),
        percent(part.busy),
        percent(part.blocked),
        number(part.errors),
    )


def in_order(now: Statistics) -> list[str]:
    """The components, each after those it gets tuples of, as far as there is no cycle."""
    sources: dict[str, set[str]] = {name: set() for name in now.components}
    for edge in now.edges:
        if edge.target in sources:
            sources[edge.target].add(edge.source)
    found: list[str] = []
    while len(found) < len(sources):
        left = {name: needs for name, needs in sources.items() if name not in found}
        ready = [name for name, needs in left.items() if needs <= set(found)]
        found += sorted(ready or left, key=lambda name: (now.components[name].kind != "spout", name))[: len(ready) or 1]
    return found


def columns(names: Sequence[str], rows: Sequence[Sequence[str]], width: int, spare: Sequence[str] = ()) -> str:
    """A table with two blanks between columns, or one where that does not fit; numbers to the right.

    Columns in `spare` are left out, one by one, where it is still too wide.
    """
    cells = [[cell[:WIDEST_NAME] for cell in row] for row in rows]
    for gap in 2, 1:
        table = lay_out_table(names, cells, right=set(names).difference(TEXTS), gap=gap)
        if max(map(cell_len, table.split("\n"))) <= width:
            return table
    if not spare:
        return table
    drop = names.index(spare[0])
    rest = [[*row[:drop], *row[drop + 1 :]] for row in (names, *rows)]
    return columns(rest[0], rest[1:], width, spare[1:])


def number(value: float) -> str:
    """At most six characters: 12,345 or 123 k or 1.23 M."""
    if value < 99_999.5:
        return f"{value:,.0f}"
    for unit, size in (("k", 1e3), ("M", 1e6), ("G", 1e9), ("T", 1e12)):
        if value < 999.5 * size or unit == "T":
            break
    scaled = value / size
    return f"{scaled:.{0 if scaled >= 99.95 else 1 if scaled >= 9.995 else 2}f} {unit}"


def latency(seconds: float) -> str:
    """Two or three digits: 29 µs, 4.3 ms, 168 ms, 2.5 s; - for none."""
    if seconds <= 0.0:
        return "-"
    value, unit = seconds, "s"
    if seconds < 0.0009995:
        value, unit = seconds * 1e6, "µs"
    elif seconds < 0.9995:
        value, unit = seconds * 1e3, "ms"
    return f"{value:.{1 if value < 9.95 else 0}f} {unit}"
