"""Progress of `rainband local`, with a bar for sources that know how much is left."""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rainband.cli.local.debugging import Debugger
    from rainband.local.cluster import LocalCluster
    from rainband.records.statistics import Statistics
    from rainband.topology.graph import Topology

WIDTH = 30
POLL_S = 0.05
ENDLESS_POLL_S = 0.5  # workers without work report to Nimbus only half as often


def has_end(topology: Topology) -> bool:
    """Whether all its spouts read sources that end."""
    spouts = [topology.components[name] for name, each in topology.plan.components.items() if each.kind == "spout"]
    return all(hasattr(spout, "source_to_read") and spout.source_to_read().ends for spout in spouts)


def is_endless(topology: Topology) -> bool:
    """Whether one of its spouts reads a source that never ends."""
    spouts = [topology.components[name] for name, each in topology.plan.components.items() if each.kind == "spout"]
    return any(hasattr(spout, "source_to_read") and not spout.source_to_read().ends for spout in spouts)


def wait_for_news(cluster: LocalCluster, topology: Topology) -> Callable[[float], bool]:
    """A function that waits for news, at most for the given seconds, and says whether statistics may have changed."""
    from rainband.local.drivers import CallerDriver, ThreadDriver
    from rainband.local.watcher import NewsWatcher

    if cluster.has_processes:
        poll_s = ENDLESS_POLL_S if is_endless(topology) else POLL_S

        def pause(seconds: float) -> bool:
            threading.Event().wait(min(seconds, poll_s))
            return True

        return pause
    driver = cluster._driver
    assert isinstance(driver, CallerDriver | ThreadDriver)
    return cluster.do(lambda engine: NewsWatcher(engine, driver.wait_for)).wait


def with_bar(statistics: Statistics, text: str) -> str:
    """`text` behind a bar, if the sources say how many rows wait. It is full only once the topology is drained."""
    if statistics.lag is None:
        return text
    emitted = statistics.emitted + statistics.untracked
    share = (emitted - statistics.pending) / max(1, emitted + statistics.lag)
    if not statistics.drained:
        share = min(share, 0.99)
    return f"[{'#' * int(share * WIDTH):-<{WIDTH}}] {int(share * 100):3}%  {text}"


@contextmanager
def status_line(debugger: Debugger) -> Iterator[Callable[[str], None]]:
    """A function that replaces the last line of the terminal. What is printed meanwhile appears above it."""
    from rich.console import Console
    from rich.live import Live
    from rich.text import Text

    console = Console(stderr=True, soft_wrap=True)
    with Live(console=console, auto_refresh=False, transient=True, redirect_stdout=sys.stdout.isatty()) as live:
        debugger.on_open = live.stop
        if debugger.has_opened:
            live.stop()
        yield lambda text: live.update(Text(text[: console.width - 1]), refresh=True)
