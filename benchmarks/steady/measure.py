"""Runs each engine in turn at all rates, and gives the median of each figure over the rounds."""

from __future__ import annotations

import math
import statistics
import sys
import tempfile
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from pathlib import Path

from servers.kafka import KafkaBroker

from benchmarks.everyday.measure import PATHWAY
from benchmarks.kafka_job.measure import BYTEWAX, QUIX
from benchmarks.peers.venvs import python_with
from benchmarks.steady import kafka, postgres
from benchmarks.steady.traffic import Figures
from rainband.build import optimisation

EXACT, EARLY = "exactly-once", "at-least-once"
QUIX_COMMIT_S = 5.0  # its default
GUARANTEES = {
    "stream": EXACT,
    "stream-at-least-once": EARLY,
    "sql": EXACT,
    "sql-at-least-once": EARLY,
    "quix": EARLY,
    "quix-exactly-once": EXACT,
    "bytewax": EARLY,
    "pathway": EARLY,
    "loop": "none",
    "postgres": EXACT,
    "postgres-at-least-once": EARLY,
}
PEERS = {
    "quix": ("quixstreams", QUIX),
    "bytewax": ("bytewax", BYTEWAX, "confluent-kafka", "orjson"),
    "pathway": ("pathway", PATHWAY, "opentelemetry-sdk<1.39"),
}


def run_on_kafka(
    broker: KafkaBroker, form: str, seconds: float, traffic: Callable[[str, str, str], kafka.Orders] = kafka.Orders
) -> Figures:
    engine, guarantee = form.partition("-")[0], GUARANTEES[form]
    if engine in PEERS:
        program = f"on_{engine}.py"
        if form == "quix-exactly-once":  # or its delay would depend on where the window lies between two commits
            seconds = QUIX_COMMIT_S * math.ceil(seconds / QUIX_COMMIT_S)
        after = [guarantee] if engine == "quix" else []
        return kafka.run(broker, program, [str(python_with(*PEERS[engine])), program], after, seconds, traffic)
    if engine == "loop":
        return kafka.run(broker, "on_loop.py", [sys.executable, "on_loop.py"], [], seconds, traffic)
    local = [sys.executable, "-P", "-m", "rainband", "local", f"on_rainband.py:{engine}", "--state", "state"]
    command = [*local, "-c", f"topology.sink.delivery={guarantee}", "--"]
    return kafka.run(broker, "on_rainband.py", command, [], seconds, traffic)


@contextmanager
def warm_broker() -> Iterator[KafkaBroker]:
    """The broker's JVM is slow until it has compiled its code, which would count against the first engine."""
    with tempfile.TemporaryDirectory(prefix="rainband-bench-") as directory:
        broker = KafkaBroker(Path(directory))
        broker.start()
        try:
            run_on_kafka(broker, "stream", 1.0)
            yield broker
        finally:
            broker.kill()


def medians(rounds: list[Figures]) -> Figures:
    return {
        rate: {name: round(statistics.median([found[rate][name] for found in rounds]), 1) for name in figures}
        for rate, figures in rounds[0].items()
    }


def chosen(only: str, known: Collection[str]) -> list[str]:
    forms = only.split(",") if only else list(known)
    if unknown := sorted(set(forms) - set(known)):
        raise SystemExit(f"error: there is no form {unknown[0]}. Choose from {', '.join(known)}")
    return forms


def compare(rounds: int, only: str = "", seconds: float | None = None) -> dict[str, object]:
    """`only` names some of the forms in GUARANTEES, with commas. Each rate is measured for `seconds`."""
    forms, seconds = chosen(only, GUARANTEES), seconds or 8.0
    found: dict[str, list[Figures]] = {form: [] for form in forms}
    on_kafka = [form for form in forms if not form.startswith("postgres")]

    def note(form: str, figures: Figures) -> None:
        found[form].append(figures)
        print(form, medians([figures]), file=sys.stderr, flush=True)

    if on_kafka:
        with warm_broker() as broker:
            for form in on_kafka * rounds:
                note(form, run_on_kafka(broker, form, seconds))
    for form in [form for form in forms if form not in on_kafka] * rounds:
        note(form, postgres.run(GUARANTEES[form], seconds))
    results = {form: {"guarantee": GUARANTEES[form], "by_rate": medians(found[form])} for form in forms}
    by_round = {form: [medians([figures]) for figures in found[form]] for form in forms}
    return {"build": optimisation(), "seconds": seconds, "rounds": rounds, "forms": results, "by_round": by_round}
