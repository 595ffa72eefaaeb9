"""The pending window as a pure object: it finds the size that full speed needs, and keeps queues short of timeouts."""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable, Iterator
from itertools import chain, takewhile

import pytest

from rainband.worker.trees.pending_limit import START, PendingLimit

TIMEOUT_S = 30.0
HOPS = 2


class Server:
    """A source and a first-come-first-served sink, in steps of `step_s`.

    `due(seconds)`: how many trees have fallen due at the source until then; without it there is always one more.
    `capacity`: trees a second; `latency(number)`: how long a tree takes at least; `batch`: a bolt that acks so many at
    a time. Trees time out as they do in the book of a spout, and a sink works on them all the same.
    """

    def __init__(
        self, limit: PendingLimit, capacity: float = 10_000, latency: Callable[[int], float] = lambda number: 0.0,
        batch: int = 1, step_s: float = 0.05, timeout_s: float = TIMEOUT_S,
        due: Callable[[float], float] = lambda seconds: float("inf"),
    ) -> None:  # fmt: skip
        self.window = limit
        self.due = due
        self.capacity = capacity
        self.latency = latency
        self.batch = batch
        self.step_s = step_s
        self.timeout_s = timeout_s
        self.now = 0.0
        self.room = 0.0
        self.queue: deque[tuple[float, float]] = deque()  # started, ready
        self.held: list[float] = []
        self.served = self.acked = self.timed_out = self.emitted = 0
        self.mark: int | None = None  # how many will have been served when those that wait have been
        self.sizes: list[int] = []

    @property
    def pending(self) -> int:
        return self.emitted - self.acked - self.timed_out

    def run(self, seconds: float) -> float:
        """Acked trees per second."""
        before, until = self.acked, self.now + seconds
        while self.now < until - 1e-9:
            self.now += self.step_s
            self.step()
            self.sizes.append(self.window.size)
        return (self.acked - before) / seconds

    def step(self) -> None:
        while self.pending < self.window.size and self.emitted < self.due(self.now):
            self.emitted += 1
            self.queue.append((self.now, self.now + self.latency(self.emitted)))
        held_back = self.emitted < self.due(self.now)
        if not held_back:
            self.window.source_was_empty(self.now, self.pending)
        self.serve()
        if held_back:
            self.window.limit_reached(self.now, self.acked)
        self.look()

    def serve(self) -> None:
        self.room = min(self.room, 1.0) + self.capacity * self.step_s
        while self.queue and self.room >= 1.0 and self.queue[0][1] <= self.now:
            self.room -= 1.0
            self.served += 1
            self.held.append(self.queue.popleft()[0])
        if len(self.held) >= self.batch:
            for started in self.held:
                self.settle(started)
            self.held.clear()
        self.expire(chain(self.held, (started for started, _ in self.queue)))

    def expire(self, begun: Iterator[float]) -> None:
        """Count those of the trees in the sink, oldest first, that have just timed out."""
        last = self.now - self.timeout_s
        for started in takewhile(lambda started: started <= last, begun):
            self.timed_out += last < started + self.step_s

    def look(self) -> None:
        """Whenever the window is slow, tell it when those that waited just then have been served."""
        if not self.window.cut_to_rate(self.now, self.pending, self.acked, self.timed_out):
            self.mark = None
        elif self.mark is not None and self.served >= self.mark:
            self.mark = None
            self.window.queues_drained(self.now)
        elif self.mark is None:
            self.mark = self.served + sum(ready <= self.now for _, ready in self.queue)

    def settle(self, started: float) -> None:
        if self.now - started < self.timeout_s:
            self.acked += 1


class Calls(Server):
    """A sink that does up to `ahead` trees at a time, each for `seconds`."""

    def __init__(self, limit: PendingLimit, ahead: int, seconds: float) -> None:
        super().__init__(limit, latency=lambda number: 0.0)
        self.ahead = ahead
        self.seconds = seconds
        self.calls: deque[tuple[float, float]] = deque()  # tree started, call ends

    def serve(self) -> None:
        while self.calls and self.calls[0][1] <= self.now:
            self.settle(self.calls.popleft()[0])
        while self.queue and len(self.calls) < self.ahead:
            self.served += 1
            self.calls.append((self.queue.popleft()[0], self.now + self.seconds))
        self.expire(started for started, _ in chain(self.calls, self.queue))


def run(
    limit: PendingLimit, capacity: float, latency_s: float, seconds: float, now: float = 0.0,
    noise: Callable[[], float] = lambda: 0.0,
) -> tuple[float, float]:  # fmt: skip
    """A server as a fluid: rate = min(capacity, size / latency). Returns (rate, now).

    `noise()`: by how much of itself the capacity differs, anew every 10 ms.
    """
    settled = float(max(limit.slow_settled, limit.round_settled))
    step = 0.001
    rate = 0.0
    factor = 1.0
    for number in range(int(seconds / step)):
        if number % 10 == 0:
            factor = 1.0 + noise()
        rate = min(capacity * factor, limit.size / latency_s)
        settled += rate * step
        now += step
        limit.limit_reached(now, int(settled))
        if number % 50 == 0:
            limit.cut_to_rate(now, limit.size, int(settled))
    return rate, now


def test_grows_until_more_brings_no_more() -> None:
    limit = PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS)
    rate, _ = run(limit, capacity=100_000, latency_s=0.01, seconds=2)
    assert rate == 100_000
    assert 1000 <= limit.size <= 4096


def test_shrinks_when_less_does_as_well() -> None:
    limit = PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS)
    _, now = run(limit, capacity=100_000, latency_s=0.01, seconds=3)
    rate, now = run(limit, capacity=10_000, latency_s=0.01, seconds=20, now=now)
    assert rate == 10_000
    assert 100 <= limit.size <= 400
    rate, _ = run(limit, capacity=100_000, latency_s=0.01, seconds=6, now=now)
    assert rate == 100_000


def test_what_falls_due_in_bursts_is_let_in_at_once() -> None:
    server = Server(
        PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS), 400_000, lambda number: 0.001, step_s=0.001,
        due=lambda seconds: 1_000 * seconds + 2_000 * int(2 * seconds),
    )  # fmt: skip
    server.run(10)
    assert 2048 <= server.window.size <= 4096


def test_a_source_that_now_and_then_has_nothing_and_is_behind_all_the_same_keeps_queues_short() -> None:
    """One call in so many brings nothing, as with a spout that filters; it is saturated."""
    limit = PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS)
    now = 0.0
    for _ in range(40):
        _, now = run(limit, capacity=100_000, latency_s=0.005, seconds=0.25, now=now)
        limit.source_was_empty(now, limit.size)
    assert 256 <= limit.size <= 1024


def test_one_that_is_never_reached_comes_down_to_what_is_pending_and_then_to_what_full_speed_needs() -> None:
    """Credit lets 1,500 trees be pending; 500 bring full speed."""
    limit = PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS)
    limit.keep(8192, 0.0)
    now = 0.0
    while limit.size > 1500:
        now += 0.01
        limit.gate_was_shut(now, 1400 + int(now * 1000) % 100)
    assert 1.0 <= now <= 1.1
    assert 1400 <= limit.size < 1500
    run(limit, capacity=100_000, latency_s=0.005, seconds=30, now=now)
    assert 500 <= limit.kept_size <= 1024


def test_back_pressure_now_and_then_leaves_it_alone() -> None:
    limit = PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS)
    limit.keep(8192, 0.0)
    for number in range(1000):
        limit.gate_was_shut(number / 100, 1500)
        if number % 50 == 0:
            limit.source_was_empty(number / 100, 10)
    assert limit.size == 8192


@pytest.mark.parametrize("seed", range(8))
def test_noise_does_not_drive_it_up(seed: int) -> None:
    dice = random.Random(seed)
    limit = PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS)
    now = 0.0
    sizes = []
    for _ in range(60):
        _, now = run(limit, 100_000, latency_s=0.005, seconds=1, now=now, noise=lambda: dice.uniform(-0.3, 0.3))
        sizes.append(limit.size)
    sizes.sort()
    assert 256 <= sizes[30] <= 1024
    assert sizes[55] <= 4096


@pytest.mark.parametrize("capacity", [0.4, 1, 5, 20])
def test_does_not_hold_more_than_completes_in_a_third_of_the_timeout(capacity: float) -> None:
    server = Server(PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS), capacity, lambda number: 0.01)
    server.run(400)  # what was there from the start and timed out is worked on all the same
    server.sizes.clear()
    lost = server.timed_out
    rate = server.run(120)
    assert 0.9 * capacity <= rate
    assert max(server.sizes) <= capacity * TIMEOUT_S / 3 + 1
    assert server.timed_out == lost


def test_nothing_times_out_at_a_slow_sink_however_short_the_timeout() -> None:
    """64 trees take a third of the timeout: there is no time to find out that twice as many are too many."""
    server = Server(PendingLimit(1 << 20, 2.0, 0.0, HOPS), 100, lambda number: 0.01, step_s=0.01, timeout_s=2.0)
    assert server.run(30) >= 90
    assert server.timed_out == 0


@pytest.mark.slow
def test_a_sink_that_becomes_slow_times_nothing_out_for_long() -> None:
    server = Server(PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS), 1000, lambda number: 0.01)
    server.run(30)
    server.capacity = 2
    server.run(600)
    assert server.window.size <= 2 * TIMEOUT_S / 3 + 1
    lost = server.timed_out
    server.run(600)
    assert server.timed_out == lost


@pytest.mark.parametrize("seconds", [1, 4, 5, 7, 8, 9, 10, 11, 12, 13, 15])
def test_trees_that_take_long_side_by_side_are_not_held_back(seconds: float) -> None:
    """64 of them complete together, in bursts: the time between two is no slow rate."""
    server = Server(PendingLimit(START, TIMEOUT_S, 0.0, HOPS), latency=lambda number: seconds)
    server.run(120)
    assert server.run(600) >= 0.9 * START / seconds
    assert server.timed_out == 0


@pytest.mark.slow
def test_trees_of_differing_length_are_not_held_back() -> None:
    dice = random.Random(3)
    server = Server(PendingLimit(256, TIMEOUT_S, 0.0, HOPS), latency=lambda number: dice.uniform(5, 5.5))
    server.run(120)
    assert server.run(300) >= 0.8 * 256 / 5.25


@pytest.mark.slow
@pytest.mark.parametrize("batch", [65, 100, 300, 1000, 3000])
def test_a_bolt_may_hold_more_than_the_window_had_at_first(batch: int) -> None:
    server = Server(PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS), 20_000, batch=batch)
    server.run(2)
    assert server.run(10) >= 15_000
    assert server.timed_out == 0


@pytest.mark.parametrize("seconds", [0.5, 5, 10, 14])
def test_many_calls_at_once_are_all_used_and_nothing_waits_too_long(seconds: float) -> None:
    server = Calls(PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS), 300, seconds)
    server.run(60)
    assert server.run(120) >= 0.9 * 300 / seconds
    assert server.timed_out == 0


def test_what_waits_in_queues_makes_it_no_larger() -> None:
    limit = PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS)
    for second in range(1, 29):
        assert limit.cut_to_rate(float(second), limit.size, 0)
    assert limit.size == START


def test_the_ceiling_holds() -> None:
    limit = PendingLimit(7, TIMEOUT_S, 0.0)
    run(limit, capacity=1e6, latency_s=0.01, seconds=2)
    assert limit.size == 7
    for second in range(3, 60):
        assert limit.cut_to_rate(float(second), 7, limit.slow_settled)
        limit.queues_drained(float(second))
    assert limit.size == 7


def test_starts_small() -> None:
    assert PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS).size == START


def test_after_everything_timed_out_there_is_room_for_one() -> None:
    limit = PendingLimit(1000, TIMEOUT_S, 0.0)
    for second in range(1, 31):
        limit.cut_to_rate(float(second), 64, 0)
    limit.cut_to_rate(31.0, 0, 0, timed_out=64)
    assert limit.size == 1


def test_after_a_standstill_it_goes_on_as_before() -> None:
    limit = PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS)
    before, now = run(limit, capacity=10_000, latency_s=0.02, seconds=3)
    settled, size = limit.slow_settled, limit.size
    for _ in range(500):
        now += 0.05
        limit.cut_to_rate(now, limit.size, settled)
    assert limit.size == size
    after, _ = run(limit, capacity=10_000, latency_s=0.02, seconds=1.5, now=now)
    assert after == before


def test_after_timeouts_it_grows_again_at_once() -> None:
    limit = PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS)
    before, now = run(limit, capacity=10_000, latency_s=0.02, seconds=3)
    settled = limit.slow_settled
    for _ in range(1000):
        now += 0.05
        limit.cut_to_rate(now, limit.size, settled)
    limit.cut_to_rate(now + 1, limit.size, settled, 500)
    assert limit.size == 1
    after, _ = run(limit, capacity=10_000, latency_s=0.02, seconds=1.5, now=now + 1)
    assert after == before


def test_small_sizes_grow_without_proof() -> None:
    """One tree alone may be lucky and quick: that must not hold the others back."""
    limit = PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS)
    limit.keep(1, 0.0)
    now, settled = 0.25, 0
    for elapsed_s in (0.006, 0.5, 0.5, 0.5, 0.5, 0.5):
        now += elapsed_s
        settled += limit.size
        limit.cut_to_rate(now, limit.size, settled)
        limit.limit_reached(now, settled)
    assert limit.size >= 20


def test_idle_time_does_not_shrink_it() -> None:
    limit = PendingLimit(1 << 20, TIMEOUT_S, 0.0, HOPS)
    _, now = run(limit, capacity=100_000, latency_s=0.01, seconds=3)
    size = limit.size
    for second in range(1, 100):
        limit.cut_to_rate(now + second, 0, limit.slow_settled)
    assert limit.size == size
