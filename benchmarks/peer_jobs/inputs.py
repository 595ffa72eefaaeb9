"""The input files: the events of `common_jobs`, each with one of 10 shops and one of 100,000 cards."""

from __future__ import annotations

from collections.abc import Callable
from operator import itemgetter
from pathlib import Path
from random import Random

from benchmarks.common_jobs.inputs import Row, append_json, make_events, make_payments, make_repeats, make_users

SHOPS = 10
CARDS = 100_000


def add_cards(events: list[Row]) -> list[Row]:
    """An event that comes twice gets the same values each time."""
    random = Random(len(events))
    cards = [random.randrange(CARDS) for _ in events]
    return [
        event | {"shop": f"shop{cards[event['id']] % SHOPS}", "card": f"card{cards[event['id']]}"} for event in events
    ]


FILES: dict[str, Callable[[int], list[Row]]] = {
    "events": lambda count: add_cards(make_events(count)),
    "ordered": lambda count: add_cards(sorted(make_events(count), key=itemgetter("at"))),
    "repeats": lambda count: add_cards(make_repeats(count)),
    "payments": make_payments,
    "users": make_users,
}


def provide_file(name: str, count: int, cache: Path) -> Path:
    """Return the file for `count` events, which is written on first use."""
    path = cache / f"{count}-{name}.jsonl"
    if not path.exists():
        append_json(path, FILES[name](count))
    return path
