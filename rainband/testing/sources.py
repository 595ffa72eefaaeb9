"""`check_source`: whether a source keeps the contract of `rainband.sources`."""

from __future__ import annotations

import inspect
import select
import threading
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from copy import deepcopy
from typing import Any

from rainband.core.clock import SystemClock
from rainband.core.durations import Seconds, in_seconds
from rainband.errors import NotReached
from rainband.local.cluster import LocalCluster
from rainband.messaging.codec.values import decode_rows, encode_rows
from rainband.topology.builder import TopologyBuilder
from rainband.topology.components import ReliableSpout, StatefulBolt, can_seek
from rainband.topology.context import TopologyContext
from rainband.topology.feed import Wakeup
from rainband.topology.graph import Topology
from rainband.topology.state import ListState
from rainband.topology.tuples import Tuple

POLL_S = 0.02
RESTARTS = 4
QUIET_S = 0.5  # for which an endless source must not repeat itself
SETTLE_S = 0.2  # for which a source may still wake its spout because it has just been opened
WAKE_S = 5.0
ENDLESS = "the readers never run out of records"


class Collect(StatefulBolt):
    rows: ListState[Any] = ListState()

    def execute(self, tup: Tuple) -> None:
        self.rows.append(tup.values)


def check_source(
    spout: ReliableSpout,
    rows: Sequence[Sequence[object]],
    *,
    bad: int = 0,
    secrets: Mapping[str, str] | None = None,
    timeout_s: Seconds = 60.0,
    add_row: Callable[[], Sequence[object]] | None = None,
) -> None:
    """Test that `spout` emits each of `rows` exactly once, or raise AssertionError. Put the rows into its source first.

    `bad` is the number of additional records in the source that must be dead-lettered. A `SourceSpout` is first read in
    small batches, and restarted from its stored positions after each one. Any kind of spout is then run with two tasks
    in a stateful topology, which is replaced by one with three tasks. A source that cannot rewind is run only once, so
    a queue is consumed only once. `secrets` supplies the spout's secrets, and `timeout_s` limits each wait.

    If the source's readers define `wakeup`, pass `add_row`, a function that puts one more row into the source and
    returns it. It is called last, while the readers are idle, and one of them must then wake the spout.
    """
    timeout_s = in_seconds(timeout_s)
    expected, total = [tuple(row) for row in rows], len(rows) + bad
    if can_seek(spout) and hasattr(spout, "make_source"):
        _compare("when it is opened at its positions", _Restarts(spout, secrets, timeout_s).read(len(rows)), expected)
    with LocalCluster(secrets=secrets) as cluster:
        running = cluster.submit(_topology(spout, 2))
        try:
            now = running.wait_until(lambda now: now.drained or now.acked + now.dead_letters >= total, timeout_s)
            assert now.dead_letters == bad, f"{now.dead_letters} dead letters, not {bad}: {running.errors()[:1]}"
            running.wait_until(lambda now: not now.lag, timeout_s)
        except NotReached as error:
            raise AssertionError(f"rows are missing, or the lag does not reach 0: {error}") from None
        if can_seek(spout):
            running = cluster.submit(_topology(spout, 3), replace=True)
            began_s = running.wait_until(lambda now: now.workers_running > 0, timeout_s).uptime_s
            running.wait_until(lambda now: now.drained or now.uptime_s > began_s + QUIET_S, timeout_s)
        _compare("in a topology", list(running.state("collect").get("rows", [])), expected)
    if add_row is not None:
        _Wakeups(spout, secrets, timeout_s).check(add_row)


def _topology(spout: ReliableSpout, tasks: int) -> Topology:
    builder = TopologyBuilder("check-source", config={"topology.checkpoint.interval.secs": 0.1})
    builder.set_spout("source", spout, parallelism=tasks)
    builder.set_bolt("collect", Collect()).global_grouping("source")
    return builder.create_topology()


def _compare(when: str, found: list[Any], expected: list[Any]) -> None:
    have, want = Counter(map(repr, found)), Counter(map(repr, expected))
    missing, extra = list((want - have).elements()), list((have - want).elements())
    if missing or extra:
        raise AssertionError(f"{when}, {len(missing)} are missing {missing[:3]}, {len(extra)} too many {extra[:3]}")


class _Restarts:
    """Reads a source without the engine, as if its worker died after each batch."""

    def __init__(self, spout: Any, secrets: Mapping[str, str] | None, timeout_s: float) -> None:
        plan = _topology(spout, 1).plan
        self.spout = spout
        self.context = TopologyContext(plan, plan.tasks["source"].start, secrets=secrets)
        self.deadline = SystemClock().now() + timeout_s
        self.positions: dict[str, Any] = {}

    def read(self, count: int) -> list[Any]:
        rows: list[Any] = []
        while len(rows) < count:
            with self._started() as (source, readers):
                batch = self._batch(source, readers, 1 + count // RESTARTS)
            if not batch:
                break
            rows += [row for row in batch if isinstance(row, tuple)]
        return rows

    @contextmanager
    def _started(self) -> Iterator[tuple[Any, dict[str, Any]]]:
        spout = deepcopy(self.spout)
        source = spout.make_source()
        source.context = spout.source_context(self.context)
        self._prepare(source.context)
        source.start(source.context)
        with ExitStack() as stack:
            stack.callback(source.close)
            if self.positions:
                source.resume(dict(self.positions))
            while (names := source.partitions()) is None and self._wait():
                pass
            readers = {str(name): source.open(str(name), self.positions.get(str(name))) for name in names or ()}
            for reader in readers.values():
                assert not inspect.iscoroutinefunction(reader.read), f"{type(reader).__name__}.read must not be async"
                stack.callback(reader.close)
            yield source, readers

    def _prepare(self, context: Any) -> None:
        """Adapt the context of a source that is about to start."""

    def _batch(self, source: Any, readers: dict[str, Any], limit: int) -> list[Any]:
        while not all(reader.ended for reader in readers.values()) and self._wait():
            for name, reader in readers.items():
                if not reader.ended and (records := reader.read(limit)):
                    assert len(records) <= limit, f"read({limit}) returned {len(records)} records"
                    assert reader.position != self.positions.get(name), "read() did not move the position"
                    assert not isinstance(reader.position, list | dict | set), "a position must not be mutable"
                    self.positions[name] = decode_rows(encode_rows([(reader.position,)]))[0][0]
                    is_block = hasattr(records, "decode")
                    return list(records.decode() if is_block else source.context.decoder.decode(records))
        return []

    def _wait(self) -> bool:
        threading.Event().wait(POLL_S)
        return SystemClock().now() < self.deadline


class _Wakeups(_Restarts):
    """Reads a source only when it says so. The engine also reads twice a second, which would hide a lost wake-up."""

    def _prepare(self, context: Any) -> None:
        self.now = context.now
        self.woken = threading.Event()
        context.wake = lambda at_once=False: self.woken.set()

    def check(self, add_row: Callable[[], Sequence[object]]) -> None:
        with self._started() as (source, readers):
            wakeups: list[Wakeup] = []
            settled_at = self.now() + SETTLE_S
            while not wakeups or self.now() < settled_at:
                assert self._wait(), ENDLESS
                if self._read_all(source, readers):
                    settled_at = self.now() + SETTLE_S
                wakeups = self._wakeups(readers)
            row, until = tuple(add_row()), self.now() + WAKE_S
            while self.now() < until:
                if self._has_woken(wakeups):
                    if row in self._read_all(source, readers):
                        return
                    wakeups = self._wakeups(readers)
            problem = "did not wake the spout" if row in self._read_all(source, readers) else "was not read"
            raise AssertionError(f"the added row {row!r:.80} {problem}")

    def _read_all(self, source: Any, readers: dict[str, Any]) -> list[Any]:
        self.woken.clear()
        rows: list[Any] = []
        for reader in readers.values():
            while not reader.ended and (records := reader.read(1000)):
                assert SystemClock().now() < self.deadline, ENDLESS
                rows += records.decode() if hasattr(records, "decode") else source.context.decoder.decode(records)
        return rows

    def _wakeups(self, readers: dict[str, Any]) -> list[Any]:
        """A reader that is polled is due at once."""
        polled = Wakeup(at=0.0)
        return [reader.wakeup() or polled for reader in readers.values() if not reader.ended] or [polled]

    def _has_woken(self, wakeups: list[Any]) -> bool:
        poll = select.poll()
        for wakeup in wakeups:
            if wakeup.readable is not None:
                poll.register(wakeup.readable, select.POLLIN)
        is_readable = bool(poll.poll(1000 * POLL_S))
        return is_readable or self.woken.is_set() or any(wakeup.at <= self.now() for wakeup in wakeups)
