"""CPU per row of the running total, on a backlog from Kafka to Kafka.

The job is already running when the backlog appears, by the commit of one transaction. So its start does not count.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import partial

from confluent_kafka import Producer

from benchmarks.steady import kafka
from benchmarks.steady.measure import GUARANTEES, chosen, medians, run_on_kafka, warm_broker
from benchmarks.steady.traffic import START_S, Figures
from rainband.build import optimisation

FORMS = ("stream-at-least-once", "stream", "quix", "bytewax", "pathway", "loop")
ROWS = 600_000  # over five seconds of work for each engine
TIMEOUT_S = 600.0


class Backlog(kafka.Orders):
    """Sends `rows` orders that become visible at once."""

    def __init__(self, rows: int, servers: str, source: str, results: str) -> None:
        super().__init__(servers, source, results)
        self.rows = rows

    def measure(self, cpu_s: Callable[[], float], seconds: float) -> Figures:
        with self.receiving():
            self.keep_sending(1000, 0.5)
            self.wait_for_all(START_S)
            settings = {"transactional.id": self.source, "queue.buffering.max.messages": 0, "log_level": 0}
            self.producer = Producer({"bootstrap.servers": self.servers, **settings})
            self.producer.init_transactions()
            self.producer.begin_transaction()
            self.send_now(self.rows)
            self.producer.flush()
            cpu_before_s = cpu_s()
            self.producer.commit_transaction()
            self.wait_for_all(TIMEOUT_S)
            return {"backlog": {"cpu_us_per_row": 1e6 * (cpu_s() - cpu_before_s) / self.rows}}


def compare(rounds: int, only: str = "", rows: int | None = None) -> dict[str, object]:
    """`only` names some of the FORMS, with commas."""
    forms = chosen(only, FORMS)
    rows = rows or ROWS
    measured: dict[str, list[Figures]] = {form: [] for form in forms}
    with warm_broker() as broker:
        for form in forms * rounds:
            measured[form].append(run_on_kafka(broker, form, 0.0, partial(Backlog, rows)))
            print(form, medians(measured[form][-1:]), file=sys.stderr, flush=True)
    results = {form: {"guarantee": GUARANTEES[form], **medians(measured[form])["backlog"]} for form in forms}
    by_round = {form: [round(run["backlog"]["cpu_us_per_row"], 1) for run in measured[form]] for form in forms}
    return {"build": optimisation(), "rows": rows, "rounds": rounds, "forms": results, "by_round": by_round}
