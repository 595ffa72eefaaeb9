"""Shows a running topology in a notebook: its graph, its rates and its newest rows. A thread keeps them current."""

from __future__ import annotations

import sys
import threading
from collections import deque
from collections.abc import Iterable, Sequence
from html import escape
from importlib import import_module
from typing import TYPE_CHECKING

from rainband.errors import ClusterUnavailable, RainbandError, UsageError
from rainband.records.questions import TappedTuple
from rainband.records.statistics import Statistics
from rainband.topology.drawing import svg_of
from rainband.topology.plan import Plan

if TYPE_CHECKING:
    from rainband.client.running import Running

INTERVAL_S = 1.0
CELL_CHARACTERS = 200
RATES = ("component", "in per s", "out per s", "in", "out", "queued")


def is_in_kernel() -> bool:
    """Whether this process is a notebook's kernel. IPython's terminal is not, and cannot update its outputs."""
    ipython = sys.modules.get("IPython")  # importing it would take a second
    return ipython is not None and hasattr(ipython.get_ipython(), "kernel")


class LiveView:
    """The output of `Running.show`. It is updated until `stop`, or until the topology has drained or is gone."""

    def __init__(self, running: Running, component: str | None, emitted: bool, rows: int) -> None:
        if not is_in_kernel():
            raise UsageError("show() needs a notebook", f"In a terminal, use: rainband top {running.name}")
        plan = Plan.decode(running.summary().plan)
        ends = [one for one in plan.components.values() if one.kind != "system"]
        last = min(reversed(ends), key=lambda one: one.level)
        emitted = emitted or (component is None and any(name not in ("late", "dead_letters") for name in last.streams))
        component = component or last.id
        self._running = running
        self._graph = svg_of(plan)
        self._tap = running.tap(component, emitted=emitted)
        is_output = emitted or plan.components[component].kind == "spout"
        self._title = f"The newest rows {'from' if is_output else 'for'} {component}"
        self._rows: deque[TappedTuple] = deque(maxlen=rows)
        self._stopped = threading.Event()
        self._drained_looks = 0
        self._page = self._look()
        self._output = import_module("IPython.display").display({"text/html": self._page}, raw=True, display_id=True)

    def start(self) -> None:
        threading.Thread(target=self._follow, name="rainband-notebook", daemon=True).start()

    def stop(self) -> None:
        """Leave the output as it is, and end its tap."""
        self._stopped.set()

    def _ipython_display_(self) -> None:
        """It is shown already."""

    def _follow(self) -> None:
        while not self._stopped.wait(INTERVAL_S):
            note = ""
            try:
                self._page = self._look()
            except RainbandError as error:
                note = f"<p><b>Not current: {escape(error.message)}</b></p>"
                if not isinstance(error, ClusterUnavailable):
                    self.stop()
            self._output.update({"text/html": note + self._page}, raw=True)

    def _look(self) -> str:
        statistics = self._running.statistics()
        self._rows += self._tap.arrived()
        self._drained_looks = self._drained_looks + 1 if statistics.is_finished else 0
        if self._drained_looks > 2:  # the last rows arrive a moment later
            self.stop()
        fields = list(dict.fromkeys([name for row in self._rows for name in row.values]))
        newest = table(fields, [[row.values.get(name, "") for name in fields] for row in reversed(self._rows)])
        numbers = f"{summary_of(statistics)}<p><b>{escape(self._title)}</b></p>{newest}"
        return f'<div style="display:flex;flex-wrap:wrap;gap:1em"><div>{self._graph}</div><div>{numbers}</div></div>'


def summary_of(statistics: Statistics) -> str:
    """Return the HTML with a topology's verdict and the counts of its components."""
    health = statistics.health
    state = "drained" if statistics.is_finished else health.verdict.value
    findings = "".join([f"<br>{escape(finding.text)}" for finding in health.findings[:3]])
    rates = []
    for name, one in statistics.components.items():
        numbers = [one.executed_per_s, one.emitted_per_s, one.executed, one.emitted, one.queued, one.dead_letters]
        cells = [f"{round(number, 1):,}" for number in numbers]
        if one.kind == "spout":  # what it executes are calls, most of which may be empty polls
            cells[0] = "-"
            cells[2] = "-"
        rates += [] if name.startswith("__") else [[name, *cells]]
    columns = (*RATES, "dead letters (all versions)" if statistics.spans_versions else "dead letters")
    return f"<p><b>{escape(statistics.name)}</b>: {state}{findings}</p>{table(columns, rates)}"


def table(names: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    def line(tag: str, cells: Sequence[object]) -> str:
        return "".join(["<tr>", *[f"<{tag}>{escape(str(cell)[:CELL_CHARACTERS])}</{tag}>" for cell in cells], "</tr>"])

    # The classes keep Jupyter from reading the dollars in a row as a formula.
    body = "".join([line("th", names), *[line("td", row) for row in rows]])
    return f'<table class="tex2jax_ignore mathjax_ignore">{body}</table>'
