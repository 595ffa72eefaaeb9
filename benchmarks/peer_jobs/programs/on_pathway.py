"""`python on_pathway.py MODE`: the jobs on Pathway, in its own expressions wherever it has them.

In the mode "streaming" it commits and saves its state regularly, and never ends. In "static" it reads all input at
once, and saves nothing. Its tables have no order, so it lacks the jobs that give each row a result from state.
"""

import sys
from collections.abc import Callable
from typing import Any

import pathway as pw
from functions import JOIN_S, SESSION_GAP_S
from pathway import this
from serving import serve

MODE = sys.argv[1]
EVENT = {"user": str, "item": str, "kind": str, "cents": int, "at": float, "shop": str, "card": str}
reading: dict[str, Any] = {"mode": MODE}


def read(name: str = "events", **columns: type) -> Any:
    """`id` is reserved, so that field is called `key`."""
    columns = columns or {"key": int, **EVENT}
    schema, paths = pw.schema_from_types(**columns), {"key": "/id"} if "key" in columns else None
    return pw.io.jsonlines.read(f"{name}.jsonl", schema=schema, json_field_paths=paths, name=name, **reading)


def filter_map() -> Any:
    return read().filter(this.kind != "cart").select(this.key, item=this.item.str.upper(), cents=this.cents)


def reduce() -> Any:
    @pw.reducers.stateful_single
    def add(old: tuple[int, int] | None, cents: int) -> tuple[int, int]:
        return (1, cents) if old is None else (old[0] + 1, old[1] + cents)

    pairs = read().groupby(this.user).reduce(this.user, pair=add(this.cents))
    return pairs.select(this.user, events=this.pair[0], cents=this.pair[1])


def totals() -> Any:
    return read().groupby(this.user).reduce(this.user, events=pw.reducers.count(), cents=pw.reducers.sum(this.cents))


def deduplicate() -> Any:
    return read("repeats").groupby(this.key).reduce(this.key, **{name: pw.reducers.any(this[name]) for name in EVENT})


def sliding() -> Any:
    windows = read().windowby(this.at, window=pw.temporal.sliding(hop=60.0, duration=300.0), instance=this.item)
    cents, highest = pw.reducers.sum(this.cents), pw.reducers.max(this.cents)
    return windows.reduce(item=this._pw_instance, start=this._pw_window_start, cents=cents, highest=highest)


def sessions() -> Any:
    visits = read().windowby(this.at, window=pw.temporal.session(max_gap=SESSION_GAP_S), instance=this.user)
    return visits.reduce(user=this._pw_instance, events=pw.reducers.count(), cents=pw.reducers.sum(this.cents))


def top() -> Any:
    minutes = read().windowby(this.at, window=pw.temporal.tumbling(60.0), instance=this.item)
    counts = minutes.reduce(start=this._pw_window_start, events=pw.reducers.count())
    ranked = counts.groupby(this.start).reduce(this.start, counts=pw.reducers.sorted_tuple(this.events))
    highest = pw.apply_with_type(lambda counts: counts[-3:], list[int], this.counts)
    return ranked.select(this.start, events=highest).flatten(this.events)


def join_payments(is_outer: bool) -> Any:
    events, payments = read(), read("payments", key=int, at=float)
    join = events.interval_join_outer if is_outer else events.interval_join
    pairs = join(payments, events.at, payments.at, pw.temporal.interval(0.0, float(JOIN_S)), events.key == payments.key)
    return pairs.select(key=pw.coalesce(events.key, payments.key), cents=events.cents, paid=payments.at.is_not_none())


def table_join() -> Any:
    events, users = read(), read("users", user=str, country=str)
    return events.join_left(users, events.user == users.user).select(event=events.key, country=users.country)


JOBS: dict[str, Callable[[], Any]] = {
    "interval_join": lambda: join_payments(is_outer=False),
    "outer_join": lambda: join_payments(is_outer=True),
    **{job.__name__: job for job in (filter_map, reduce, totals, deduplicate, sliding, sessions, top, table_join)},
}


def run(job: str, interval_s: float) -> None:
    # Without a licence key and a monitoring server, it sends no telemetry.
    pw.set_license_key(None)
    pw.set_monitoring_config(server_endpoint=None)
    snapshots = None
    if MODE == "streaming":
        reading["autocommit_duration_ms"] = interval_ms = round(1000 * interval_s)
        snapshots = pw.persistence.Config(pw.persistence.Backend.filesystem("state"), snapshot_interval_ms=interval_ms)
    pw.io.jsonlines.write(JOBS[job](), "out/rows.jsonl")
    pw.run(monitoring_level=pw.MonitoringLevel.NONE, persistence_config=snapshots)


if __name__ == "__main__":
    serve(JOBS, run)
