"""Clocks: who holds time back, who does not, and what silence does."""

from __future__ import annotations

import pytest

from rainband.worker.watermarks.progress import (
    BEGINNING,
    END,
    BoltProgress,
    Reading,
    SourceReadings,
    SpoutProgress,
    combine,
)


def sources(**readings: Reading | None) -> dict[str, SourceReadings]:
    found = {}
    for name, reading in readings.items():
        found[name] = SourceReadings()
        found[name].expect(["w1"])
        if reading is not None:
            found[name].hear("w1", reading)
    return found


def test_the_spout_furthest_behind_counts_less_the_lateness() -> None:
    bolt = BoltProgress(["clicks", "orders"], [], 10)
    assert bolt.advance(sources(clicks=Reading(75), orders=Reading(130)), 0) == 65


def test_a_source_that_was_not_heard_yet_holds_back_everybody() -> None:
    bolt = BoltProgress(["clicks", "orders"], [], 0)
    assert bolt.advance(sources(clicks=Reading(75), orders=None), 0) == BEGINNING


def test_latenesses_do_not_add_up() -> None:
    bolt = BoltProgress(["clicks"], ["minutes"], 0)
    assert bolt.advance(sources(clicks=Reading(100), minutes=Reading(90)), 0) == 90
    assert bolt.held_by == "minutes"


def test_who_is_idle_or_has_finished_is_not_waited_for() -> None:
    assert combine([Reading(5, True), Reading(80), Reading(END)]) == Reading(80)
    assert combine([Reading(END), Reading(END)]) == Reading(END)
    assert combine([Reading(END), Reading(7, True), Reading(9, True)]) == Reading(9, True)


def test_when_all_are_silent_time_goes_on_at_the_pace_of_the_real_clock() -> None:
    bolt = BoltProgress(["clicks"], [], 10)
    assert bolt.advance(sources(clicks=Reading(100)), 1000) == 90
    assert bolt.advance(sources(clicks=Reading(100, True)), 1030) == 90
    assert bolt.advance(sources(clicks=Reading(100, True)), 1060) == 120
    assert bolt.advance(sources(clicks=Reading(101)), 1061) == 120, "it never goes back"
    assert bolt.advance(sources(clicks=Reading(101, True)), 1091) == 120
    assert bolt.advance(sources(clicks=Reading(101, True)), 1092) == 121, "an old row does not make it stand still"


@pytest.mark.parametrize(("gateway", "provisional"), [(40, 230), (41, 110)], ids=["outage", "newer-row"])
def test_silence_continues_unless_a_source_has_had_a_newer_row(gateway, provisional) -> None:
    def idle(watermark):
        return Reading(watermark, True, silent_at=watermark)

    bolt = BoltProgress(["alarms", "gateway"], [], 0)
    bolt.advance(sources(alarms=idle(100), gateway=idle(40)), 1000)
    bolt.advance(sources(alarms=idle(100), gateway=Reading(gateway)), 1120)
    bolt.advance(sources(alarms=idle(100), gateway=idle(gateway)), 1500)
    bolt.advance(sources(alarms=idle(100), gateway=idle(gateway)), 1510)
    assert bolt.provisional == provisional


def test_silence_before_a_restart_counts() -> None:
    spout, again = SpoutProgress(30), SpoutProgress(30)
    spout.emitted(100, "", 5, None)
    again.restore(spout.saved(6, 1_000_006), 1, 1_000_065)
    assert again.when_silent() == 160
    third = SpoutProgress(30)
    third.restore(again.saved(2, 1_000_066), 1, 1_000_075)
    assert third.when_silent() == 170
    third.emitted(110, "", 2, None)
    assert third.when_silent() == 110


def test_a_clock_is_that_of_the_partition_furthest_behind_unless_it_is_silent() -> None:
    spout = SpoutProgress(30)
    spout.emitted(100, "a", 0, None)
    spout.emitted(50, "b", 1, None)
    spout.emitted(200, "a", 2, None)
    assert spout.watermark == 100, "it had come so far before the second partition was known"
    spout.emitted(120, "b", 3, None)
    assert spout.watermark == 120
    spout.emitted(300, "a", 40, None)
    assert spout.watermark == 300


def test_a_partition_that_was_not_heard_yet_holds_the_clock_back_until_it_is_silent() -> None:
    spout = SpoutProgress(30)
    spout.expect(["a", "b"], 0)
    spout.emitted(100, "a", 1, None)
    assert spout.watermark == BEGINNING
    spout.emitted(50, "b", 2, None)
    assert spout.watermark == 50
    again = SpoutProgress(30)
    again.restore(spout.saved(31, 0), 1003, 0)
    again.emitted(300, "a", 1032, None)
    assert again.watermark == 50, "b may have got rows while nobody read them"
    again.emitted(300, "a", 1033, None)
    assert again.watermark == 300
    unread = SpoutProgress(30)
    unread.unread = lambda: {"b"}
    unread.expect(["a", "b"], 0)
    unread.emitted(100, "a", 99, None)
    assert unread.watermark == BEGINNING, "the rows of b only wait to be read"
    silent = SpoutProgress(30)
    silent.expect(["a", "b"], 0)
    silent.emitted(100, "a", 1, None)
    assert silent.when_silent() == 100


def test_a_time_far_ahead_of_the_real_clock_moves_nothing() -> None:
    spout = SpoutProgress(30)
    spout.emitted(1000, "", 0, 1000)
    spout.emitted(1_000_000, "", 0, 1000)
    assert (spout.watermark, spout.ahead) == (1000, 1)
