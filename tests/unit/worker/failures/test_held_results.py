"""Results that wait behind a slow row are limited in bytes, and do not become late."""

import asyncio
import re
from collections import Counter
from types import SimpleNamespace

import pytest

from kit.timed_rows import CONFIG, backlog, now, timed_cluster, timed_rows, trickle
from rainband import RetryLater
from rainband.streams import StreamBuilder
from rainband.windows import Tumbling
from rainband.worker.watermarks.hold_limit import NO_WAIT, HoldLimit

WORLD = SimpleNamespace()
MB = 1 << 20


@pytest.fixture
def cluster():
    vars(WORLD).update(calls=Counter(), seen=[], page=bytes(MB // 2))
    with timed_cluster(burst=50) as cluster:
        yield cluster


def fetch(row):
    WORLD.calls[row["n"]] += 1
    if row["n"] == 0 and now() < 3:  # until its last retry
        raise ValueError("not yet")
    return row["n"], WORLD.page


async def fetch_async(row):
    return fetch(row)


async def fetch_many(rows):
    return list(map(fetch, rows))


def see(state, page):
    return state, WORLD.seen.append(page[0])


FETCHES = {
    "plain": lambda rows: rows.map(fetch),
    "async": lambda rows: rows.map(fetch_async, max_in_flight=4),
    "blocking": lambda rows: rows.map(fetch, blocking=True),
    "batches": lambda rows: rows.map_batches(lambda rows: list(map(fetch, rows)), size=4, wait_s=0.01),
    "async batches": lambda rows: rows.map_batches(fetch_many, size=4, wait_s=0.01, max_in_flight=2),
}


def large_call_notices(running):
    return [record.component for record in running.errors() if "32 MB" in record.error]


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "page_mb", "room"), [*[(kind, 0.5, 64) for kind in FETCHES], ("plain", 4, 32)])
def test_held_results_cause_back_pressure_and_cost_no_retry(cluster, kind, page_mb, room):
    WORLD.page = bytes(int(page_mb * MB))
    builder = StreamBuilder("pages", CONFIG)
    FETCHES[kind](builder.source(timed_rows(backlog(150)))).key_by(len).map_with_state(see)
    running = cluster.submit(builder.create_topology())
    cluster.advance(2)
    assert room <= len(WORLD.calls) - 1 <= room + {"plain": 0, "blocking": 32}.get(kind, 8)
    cluster.advance(4)
    assert WORLD.seen == list(range(150))
    assert not large_call_notices(running)


@pytest.mark.parametrize("blocking", [False, True])
@pytest.mark.parametrize("has_state", [False, True])
@pytest.mark.parametrize("frames", [50, 100])
def test_a_call_that_emits_more_than_the_buffer_gets_one_notice(cluster, frames, has_state, blocking):
    builder = StreamBuilder("camera", CONFIG)
    decoded = builder.source([0, 0, frames, frames]).flat_map(
        lambda count: [WORLD.page] * count, name="decode", blocking=blocking
    )
    sizes = decoded.map_batches(lambda frames: list(map(len, frames)), size=8, wait_s=0.01)
    if has_state:
        sizes.key_by(bool).count()
    running = cluster.submit(builder.create_topology())
    running.wait_drained(20)
    assert large_call_notices(running) == (["decode"] if frames == 100 else [])


async def locate(row):
    await asyncio.sleep(5 if row["n"] == 10 else 0)
    return {"n": row["n"]}


async def slowly(row):
    await asyncio.sleep(0.05)
    return row


def submit_windows(cluster, arrivals, steps, workers=1, is_strict=False):
    config = {"topology.event.hold.secs": 2, "topology.workers": workers, "topology.executor.receive.buffer.size": 64}
    builder = StreamBuilder("visits", CONFIG | config | {"topology.event.hold.strict": is_strict})
    rows = steps(builder.source(timed_rows(arrivals, event_time="n")))
    rows.window(Tumbling(5), lateness_s=0).count().map(lambda window: WORLD.seen.append(window.value))
    return cluster.submit(builder.create_topology())


@pytest.mark.slow
@pytest.mark.parametrize(("arrivals", "workers"), [(trickle(10, 8), 3), (backlog(4500), 1)], ids=["trickle", "backlog"])
def test_rows_behind_a_slow_one_outlast_the_hold_limit(cluster, arrivals, workers):
    def steps(rows):
        distinct = rows.map(locate).key_by("n").first()
        return distinct.map(slowly, max_in_flight=1) if workers > 1 else distinct  # which takes longer than the limit

    running = submit_windows(cluster, arrivals, steps, workers)
    cluster.advance(11)
    assert running.statistics().late == 0
    assert sum(WORLD.seen) >= len(arrivals) - 5


def unavailable(state, row):
    if row["n"] == 10 and now() < 6:
        raise ConnectionError("refused")
    return state, row["n"]


def throttled(row):
    if row["n"] == 10 and now() < 6:
        raise RetryLater(after_s=5)
    return row["n"]


WAITS = {
    "behind its key": lambda rows: rows.key_by("key").map_with_state(unavailable, retry_delay_s=5),
    "for a free call": lambda rows: rows.map(locate, max_in_flight=1),
    "for a rate limit": lambda rows: rows.map(throttled),
}


@pytest.mark.slow
@pytest.mark.parametrize("wait", WAITS)
def test_rows_outlast_the_hold_limit_wherever_they_wait(cluster, wait):
    running = submit_windows(cluster, trickle(10, 8), WAITS[wait], workers=2)
    cluster.advance(11)
    assert running.statistics().late == 0
    assert WORLD.seen[:15] == [5] * 15


@pytest.mark.slow
def test_windows_still_close_without_a_slow_row_that_nothing_waits_behind(cluster):
    running = submit_windows(cluster, trickle(10, 4), lambda rows: rows.key_by("n").first().map(locate))
    cluster.advance(5)
    assert WORLD.seen[:4] == [5, 5, 4, 5]
    cluster.advance(3)
    assert running.statistics().late == 1


def test_the_hold_limit_applies_again_once_the_backlog_is_processed():
    limit = HoldLimit(10)
    for stalled_s, at, hold_s in [(0.5, 100, 10), (2.5, 103, 13), (60, 160, 70)]:
        assert limit.update(limit.to_report(stalled_s, [], at), [], at) == hold_s
    assert limit.update(0, [50, 120], now=170) == 80
    assert limit.update(0, [50, 179], now=180) == 10


def test_only_a_standing_queue_counts_as_a_backlog():
    limit = HoldLimit(10)
    reports = [limit.to_report(0, tasks, now) for now, tasks in [(0, [1]), (5, [2]), (10, [2]), (15, [])]]
    assert reports == [NO_WAIT, NO_WAIT, 0, NO_WAIT]


async def hang(row):
    await asyncio.sleep(1000 if row["n"] == 12 else 0)
    return row


@pytest.mark.slow
def test_a_row_that_gets_stuck_after_a_stall_does_not_keep_windows_open(cluster):
    submit_windows(cluster, trickle(10, 4), lambda rows: rows.map(locate).key_by("n").first().map(hang), workers=2)
    cluster.advance(10)
    assert WORLD.seen[:7] == [5, 5, 4, 5, 5, 5, 5]


async def locate_stuck(row):
    await asyncio.sleep(600 if row["n"] == 10 else 0)
    return {"n": row["n"]}


def refuse_one(state, row):
    if row["n"] == 10:
        WORLD.calls[10] += 1
        raise ConnectionError("refused")
    return state, row["n"]


STUCK = {
    "behind its key": lambda rows: rows.key_by(lambda row: row["n"] % 2).map_with_state(
        refuse_one, max_retries=20, retry_delay_s=3, retry_delay_max_s=3
    ),
    "for the order": lambda rows: rows.map(locate_stuck).key_by("n").first(),
    "for a free call": lambda rows: rows.map(locate_stuck, max_in_flight=1),
}


@pytest.mark.slow
@pytest.mark.parametrize("wait", STUCK)
def test_health_names_the_row_that_suspends_the_hold_limit(cluster, wait):
    running = submit_windows(cluster, trickle(10, 8), STUCK[wait])
    cluster.advance(8)
    (finding,) = [finding for finding in running.statistics().health.findings if finding.kind == "held_up"]
    assert re.search(r"the row .*\b10\b.* so windows stay open", finding.text)
    assert "topology.event.hold.strict=true" in finding.cure
    assert len(WORLD.seen) <= 2


@pytest.mark.slow
def test_a_strict_hold_limit_closes_windows_and_shortens_no_retry(cluster):
    running = submit_windows(cluster, trickle(10, 8), STUCK["behind its key"], is_strict=True)
    cluster.advance(8)
    assert len(WORLD.seen) >= 10
    cluster.advance(60)
    assert (WORLD.calls[10], running.statistics().dead_letters) == (21, 1)
    assert running.statistics().late >= 30


def test_strict_without_a_limit_gets_a_warning():
    builder = StreamBuilder("visits", {"topology.event.hold.strict": True})
    builder.source([1]).print()
    assert any("also set topology.event.hold.secs" in warning for warning in builder.create_topology().warnings)
