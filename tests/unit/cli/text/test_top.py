"""What `rainband top` draws."""

from __future__ import annotations

from msgspec.structs import replace

from rainband.cli.text.top_screen import TopScreen, sparkline
from rainband.records.statistics import (
    Cause,
    ComponentStatistics,
    Diagnosis,
    EdgeStatistics,
    Statistics,
    TaskStatistics,
)

NOW = Statistics(
    "shop",
    emitted=120,
    acked=100,
    pending=17,
    failed=2,
    lost=1,
    acked_per_s=10.0,
    workers_wanted=2,
    workers_running=2,
    diagnosis=Diagnosis(Cause.SLOW_BOLT, "`count` is the bottleneck.", "Give it more tasks.", "count"),
    components={
        "count": ComponentStatistics("count", kind="bolt", queued=512, busy=0.5),
        "lines": ComponentStatistics("lines", kind="spout"),
        "split\x1b[2J": ComponentStatistics("split", kind="bolt"),
    },
    edges=(EdgeStatistics("lines", "default", "split\x1b[2J"), EdgeStatistics("split\x1b[2J", "default", "count")),
    tasks=(TaskStatistics(1, "count", busy=1.0), TaskStatistics(2, "count"), TaskStatistics(3, "lines", blocked=0.5)),
)


def test_components_follow_the_flow_and_show_their_busiest_task() -> None:
    lines = TopScreen().draw(NOW, 100, 40).plain.splitlines()
    assert lines[1:3] == ["`count` is the bottleneck.", "Give it more tasks."]
    assert "120 emitted = 100 acked + 17 in flight + 2 failed + 1 lost   0 replayed, 0 dead-lettered" in lines
    spout, split, count = lines[-3:]
    assert spout.startswith("lines  ")
    assert "wwwwww......   50%" in spout
    assert split.startswith("  split\\x1b[2J")  # a name cannot command the terminal
    assert count.startswith("    count  ")
    assert "============  100%" in count


def test_a_low_terminal_says_how_many_components_it_hides() -> None:
    many = {f"bolt-{number}": ComponentStatistics(f"bolt-{number}", kind="bolt") for number in range(50)}
    lines = TopScreen().draw(replace(NOW, components=many, edges=()), 100, 20).plain.splitlines()
    assert len(lines) == 20
    assert lines[-1].startswith("... and 40 more")


def test_sparklines_show_the_newest_values() -> None:
    assert sparkline([9.0, 0.0, 4.0, 8.0], 3) == "▁▅█"
    assert sparkline([], 3) == ""


def test_untracked_rows_are_in_the_rate_and_the_sum() -> None:
    screen = TopScreen().draw(replace(NOW, untracked=30, untracked_per_s=5.0), 120, 40).plain
    assert "throughput         15/s" in screen
    assert "150 emitted = 100 acked + 17 in flight + 2 failed + 1 lost + 30 untracked" in screen


def test_totals_of_all_versions_are_labelled_and_wrap() -> None:
    lines = TopScreen().draw(replace(NOW, spans_versions=True, dead_letters=4, late=2), 80, 40).plain.splitlines()
    assert "0 replayed; in all versions: 4 dead-lettered, 2 late" in lines
