"""The jobs as plain loops, which save no state. Every engine must write the same rows."""

from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import functions as user
import msgspec
from functions import Row
from serving import serve

decode = msgspec.json.Decoder().decode
encode = msgspec.json.Encoder().encode


def read(name: str = "events", parse: Callable[[bytes], Any] = decode) -> Iterator[Any]:
    with open(f"{name}.jsonl", "rb") as file:
        yield from map(parse, file)


def pydantic_models() -> Iterator[Row]:
    for event in read(parse=user.Event.model_validate_json):
        if user.is_sold(event):
            yield user.make_sale(event).model_dump()


def map_with_state(function: Callable[[Any, Row], tuple[Any, Row]], key: str) -> Iterator[Row]:
    states: dict[str, Any] = {}
    for event in read():
        states[event[key]], result = function(states.get(event[key]), event)
        yield result


def reduce() -> Iterable[Row]:
    totals: dict[str, Row] = {}
    for new in map(user.start_totals, read()):
        old = totals.get(new["user"])
        totals[new["user"]] = new if old is None else user.add_totals(old, new)
    return totals.values()


def deduplicate() -> Iterator[Row]:
    known = set()
    for event in read("repeats"):
        if event["id"] not in known:
            known.add(event["id"])
            yield event


def sliding() -> Iterator[Row]:
    minutes = defaultdict(list)
    for event in read():
        minutes[event["item"], event["at"] // 60 * 60].append(event["cents"])
    windows = defaultdict(list)
    for (item, minute), amounts in minutes.items():
        for age_s in range(0, 300, 60):
            windows[item, minute - age_s] += amounts
    for (item, start), amounts in windows.items():
        yield {"item": item, "start": start, "cents": sum(amounts), "highest": max(amounts)}


def sessions() -> Iterator[Row]:
    visits: dict[str, Row] = {}
    last_seen: dict[str, float] = {}
    for at, name, cents in sorted((event["at"], event["user"], event["cents"]) for event in read()):
        if at - last_seen.get(name, 0) > user.SESSION_GAP_S:
            if name in visits:
                yield visits[name]
            visits[name] = {"user": name, "events": 0, "cents": 0}
        last_seen[name] = at
        visits[name]["events"] += 1
        visits[name]["cents"] += cents
    yield from visits.values()


def top() -> Iterator[Row]:
    """Only the counts are written, because items may tie."""
    minutes: dict[float, Counter[str]] = defaultdict(Counter)
    for event in read():
        minutes[event["at"] // 60 * 60][event["item"]] += 1
    for start, counts in minutes.items():
        for _, count in counts.most_common(3):
            yield {"start": start, "events": count}


def rolling() -> Iterator[Row]:
    recent: dict[str, deque[tuple[float, int]]] = defaultdict(deque)
    totals: Counter[str] = Counter()
    for event in read("ordered"):
        name = event["user"]
        kept = recent[name]
        kept.append((event["at"], event["cents"]))
        totals[name] += event["cents"]
        while kept[0][0] < event["at"] - user.RANGE_S:
            totals[name] -= kept.popleft()[1]
        yield {"id": event["id"], "n": len(kept), "spent": totals[name]}


def outer_join() -> Iterator[Row]:
    """In this input, each payment that has an event is within the range."""
    payments = {payment["id"]: payment for payment in read("payments")}
    for event in read():
        yield user.describe_payment(event["id"], event, payments.pop(event["id"], None))
    for number, payment in payments.items():
        yield user.describe_payment(number, None, payment)


def table_join() -> Iterator[Row]:
    countries = {row["user"]: row["country"] for row in read("users")}
    for event in read():
        yield {"event": event["id"], "country": countries[event["user"]]}


JOBS: dict[str, Callable[[], Iterable[Row]]] = {
    "filter_map": lambda: map(user.summarize, filter(user.is_wanted, read())),
    "running_total": lambda: map_with_state(user.add_cents, "user"),
    "dataclass_10": lambda: map_with_state(user.book, "shop"),
    "dataclass_100k": lambda: map_with_state(user.book, "card"),
    "totals": reduce,
    "interval_join": lambda: (row for row in outer_join() if row["paid"] and row["cents"]),
    **{job.__name__: job for job in (pydantic_models, reduce, deduplicate, sliding, sessions, top, rolling)},
    **{job.__name__: job for job in (outer_join, table_join)},
}


def run(job: str, interval_s: float) -> None:
    with open("out/rows.jsonl", "wb") as file:
        file.writelines(encode(row) + b"\n" for row in JOBS[job]())


if __name__ == "__main__":
    serve(JOBS, run)
