"""What `rainband monitor` shows."""

from __future__ import annotations

from datetime import datetime

import msgspec
import pytest

from rainband.cli.commands.monitor import Screen
from rainband.cli.text.monitor_text import in_order, latency, number, past, summary
from rainband.core.clock import VirtualClock
from rainband.records.heartbeats import EventClock, StateSize, WorkerHeartbeat, WorkerState
from rainband.records.history import HistoryPoint
from rainband.records.statistics import (
    Cause,
    ComponentStatistics,
    Diagnosis,
    EdgeStatistics,
    Latency,
    Statistics,
    TaskStatistics,
    WorkerLoad,
)

CLOCK = VirtualClock(1_700_000_000.0)
SLOW = Latency(900, 0.31, 2.4, 3.1, 3.3)
QUICK = Latency(900, 0.000029, 0.0043, 0.05, 0.1)
HOT = Diagnosis(
    Cause.HOT_KEY,
    "`count` is the bottleneck: task 1 gets 61% of its tuples, because of the key 'the'.",
    "More tasks will not help. Use partial_key_grouping, or a key that spreads the load.",
    "count",
    1,
    "the",
)
BEAT = WorkerHeartbeat("wc-1", 6700, 77, 1, 1, WorkerState.RUNNING, 240.0, host="10.0.0.1", rss_bytes=41_000_000)
NOW = Statistics(
    "word-count",
    emitted_per_s=1234.0,
    acked_per_s=1201.4,
    pending=4096,
    failed=12,
    dead_letters=3,
    errors=7,
    latency=SLOW,
    uptime_s=245.0,
    workers_wanted=2,
    workers_running=2,
    diagnosis=HOT,
    components={
        "count": ComponentStatistics("count", tasks=2, kind="bolt", executed_per_s=1200.0, queued=512, latency=QUICK),
        "lines": ComponentStatistics("lines", tasks=1, kind="spout", emitted_per_s=1234.0, latency=SLOW, blocked=0.97),
    },
    edges=(EdgeStatistics("lines", "default", "count"),),
    tasks=(
        TaskStatistics(1, "count", "10.0.0.1", 6700, executed_per_s=740.0, busy=0.94, hot_keys={"the": 0.9}),
        TaskStatistics(2, "count"),
        TaskStatistics(3, "lines", "10.0.0.1", 6700, emitted_per_s=1234.0, latency=SLOW),
    ),
    workers=(BEAT,),
    worker_loads=(WorkerLoad("10.0.0.1", 6700, 0.96, 0.99, 0.01),),
)


def test_the_sentence_comes_first_and_again_when_it_has_changed() -> None:
    screen = Screen(0, 80, CLOCK)
    assert screen.next(NOW).splitlines() == [
        "word-count ACTIVE, 2 of 2 workers, up 4 min: healthy",
        "`count` is the bottleneck: task 1 gets 61% of its tuples, because of the key",
        "'the'. More tasks will not help. Use partial_key_grouping, or a key that spreads",
        "the load.",
        "",
        "EMITTED/S  ACKED/S     P50     P99  PENDING  FAILED    DEAD    LOST  ERRORS",
        "    1,234    1,201  310 ms   2.4 s    4,096      12       3       0       7",
    ]
    assert screen.next(NOW).splitlines() == [
        "    1,234    1,201  310 ms   2.4 s    4,096      12       3       0       7"
    ]
    found = Diagnosis(Cause.SLOW_SOURCE, "The source is the limit.", "", "lines")
    other = msgspec.structs.replace(NOW, diagnosis=found)
    assert screen.next(other).splitlines()[:3] == [
        "", "word-count ACTIVE, 2 of 2 workers, up 4 min: healthy", "The source is the limit.",
    ]  # fmt: skip


def test_rows_that_a_checkpoint_acks_have_the_labels_of_the_web_ui() -> None:
    header = Screen(0, 120, CLOCK).next(msgspec.structs.replace(NOW, acked_when="saved")).splitlines()[-2]
    assert header.split()[:5] == ["EMITTED/S", "CHECKPOINTED/S", "P50", "P99", "UNSAVED"]


def test_more_v_show_components_and_workers_then_tasks() -> None:
    shown = Screen(2, 120, CLOCK).next(NOW).split("\n\n")
    assert Screen(1, 120, CLOCK).next(NOW).split("\n\n") == shown[:3] + shown[4:]
    assert shown[2].splitlines() == [
        "COMPONENT  TASKS   IN/S  OUT/S     P50     P99  QUEUED  BUSY  BLOCKED  ERRORS",
        "lines          1      -  1,234  310 ms   2.4 s       -    0%      97%       0",
        "count          2  1,200      0   29 µs  4.3 ms     512    0%       0%       0",
    ]
    assert shown[3].splitlines() == [
        "COMPONENT  TASK  WORKER         IN/S  OUT/S     P50    P99  QUEUED  BUSY  BLOCKED  ERRORS  HOT KEY",
        "lines         3  10.0.0.1:6700     -  1,234  310 ms  2.4 s       -    0%       0%       0",
        "count         1  10.0.0.1:6700   740      0       -      -       0   94%       0%       0  the 90%",
        "count         2  -                 0      0       -      -       0    0%       0%       0",
    ]
    assert shown[4].splitlines() == [
        "WORKER         PID  STATE    BUSY  CPU  MEMORY  PENDING  RESTARTS     UP",
        "10.0.0.1:6700   77  running   96%  99%   41 MB        0         0  4 min",
    ]


def test_the_delay_of_each_sink_is_shown_as_soon_as_it_is_known() -> None:
    def with_sink(delay: Latency) -> Statistics:
        sink = ComponentStatistics("store", kind="bolt", delivery="at-least-once", delay=delay)
        return msgspec.structs.replace(NOW, components={**NOW.components, "store": sink})

    table = "SINK   DELIVERY       DELAY P50  DELAY P99\nstore  at least once     310 ms      2.4 s\n"
    screen = Screen(0, 80, CLOCK)
    assert "store  at least once          -          -" in screen.next(with_sink(Latency()))
    assert table in screen.next(with_sink(SLOW))
    assert "store" not in screen.next(with_sink(SLOW))
    assert Screen(1, 80, CLOCK).next(with_sink(SLOW)).count(table) == 1


def test_event_time_and_state_have_a_table_of_their_own() -> None:
    wall = CLOCK.wall()
    late, size = EventClock(wall - 30.0, "partition 3", 12.0), StateSize(1200, 1_200_000, 40)
    known = {"lines": (late, None), "count": (EventClock(98.0, "lines", 1.0), size)}
    components = {
        name: msgspec.structs.replace(found, event_clock=known[name][0], state=known[name][1])
        for name, found in NOW.components.items()
    }
    stateful = msgspec.structs.replace(NOW, components=components)
    at, since = (datetime.fromtimestamp(wall - ago).strftime("%H:%M:%S") for ago in (30, 12))
    assert Screen(1, 120, CLOCK).next(stateful).split("\n\n")[3].splitlines() == [
        "COMPONENT  EVENT TIME  BEHIND   KEYS  WINDOWS  TIMERS   BYTES  WAITS FOR       SINCE",
        f"lines        {at}    30 s      -        -       -       -  partition 3  {since}",
        "count              98       -  1,200       40       0  1.20 M",
    ]
    assert max(len(line) for line in Screen(2, 80, CLOCK).next(stateful).splitlines()) <= 80


def test_clocks_that_nobody_uses_do_not_seem_to_wait() -> None:
    idle = EventClock(None, "lines", 400.0)
    components = {name: msgspec.structs.replace(found, event_clock=idle) for name, found in NOW.components.items()}
    table = Screen(1, 120, CLOCK).next(msgspec.structs.replace(NOW, components=components)).split("\n\n")[3]
    assert [line.split()[-1] for line in table.splitlines()[1:]] == ["-"] * len(components)


@pytest.mark.parametrize("width", [80, 120])
def test_all_fits_the_terminal(width: int) -> None:
    late = msgspec.structs.replace(NOW, lag=299_476, emitted_per_s=12_345_678.0)
    assert max(len(line) for line in Screen(2, width, CLOCK).next(late).splitlines()) <= width


def test_the_lag_shows_where_a_source_says_it() -> None:
    header, numbers = Screen(0, 100, CLOCK).next(msgspec.structs.replace(NOW, lag=299_476)).splitlines()[-2:]
    assert (header.split()[5], " 299 k " in numbers) == ("LAG", True)


def test_components_are_in_the_order_of_the_flow_also_on_a_cycle() -> None:
    names = {"a": "bolt", "b": "bolt", "z": "spout"}
    components = {name: ComponentStatistics(name, kind=kind) for name, kind in names.items()}
    edges = [EdgeStatistics(source, "default", target) for source, target in (("z", "b"), ("b", "a"), ("a", "b"))]
    assert in_order(Statistics("cycle", components=components, edges=tuple(edges))) == ["z", "a", "b"]


def test_numbers_are_short() -> None:
    assert [number(n) for n in (0, 99_999, 99_999.6, 1_234_567, 99_950_000, 5e14)] == [
        "0", "99,999", "100 k", "1.23 M", "100 M", "500 T",
    ]  # fmt: skip
    assert [latency(s) for s in (0, 2e-7, 2.9e-5, 0.00431, 0.168, 2.5, 99.0)] == [
        "-", "0.2 µs", "29 µs", "4.3 ms", "168 ms", "2.5 s", "99 s",
    ]  # fmt: skip


def test_the_past_has_a_line_for_each_point() -> None:
    points = [HistoryPoint(1_700_000_000.0 + 60 * n, 60.0, emitted=6000, acked=6000, latency=SLOW) for n in range(2)]
    header, first, _ = past(points).splitlines()
    assert header.split() == "UNTIL EMITTED/S ACKED/S P50 P99 PENDING FAILED DEAD LATE LOST ERRORS".split()
    assert first.split()[2:] == "100 100 310 ms 2.4 s 0 0 0 0 0 0".split()


def test_untracked_rows_count_as_emitted() -> None:
    _, numbers = summary(Statistics("t", emitted_per_s=10.0, untracked_per_s=20.0), 100)
    assert numbers.split()[0] == "30"
    _, line = past([HistoryPoint(0.0, 10.0, emitted=100, untracked=200)]).splitlines()
    assert line.split()[2] == "30"
