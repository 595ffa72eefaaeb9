"""What the page of the benchmarks says of given results: medians, fair ratios, and nothing that was not measured."""

from __future__ import annotations

from xml.etree import ElementTree

import pytest

from benchmarks.charts import Bar, bar_chart, short
from benchmarks.compare import CHAIN, RAINBAND, STORM, WINDOW_COUNT, WORD_COUNT, Score, contenders, is_storm
from benchmarks.pages import charts, page, summary
from benchmarks.report import DOCS, OWN, load
from benchmarks.results import KEYS, histogram, percentiles, result
from benchmarks.throughput import words_of

MACHINE = {"date": "2026-01-01", "cpu": "2", "memory": "8 GB", "python": "3.11", "build": "compiled with -O3"}
PEERS = {"runs": {CHAIN: {"command": "make bench-peers", "machine": MACHINE}}}
TEXT = "before\n<!-- generated: peers -->\nstale\n<!-- end -->\nbetween\n<!-- generated: machines -->\n<!-- end -->"


def score(contest, engine, title, rates, cores=1.0, problem=""):
    cpu = [cores / rate for rate in rates]
    return Score(contest, engine, title, rates, cpu, [1.0], [2.0], [cores], [0.0], [problem] if problem else [], {})


def test_a_score_is_the_median_of_its_rounds() -> None:
    assert score(WORD_COUNT, RAINBAND, "1 worker", [3, 1, 2]).rate == 2
    assert score(WORD_COUNT, RAINBAND, "1 worker", []).rate == 0


def test_a_peer_is_compared_in_its_fastest_profile_on_equal_cores() -> None:
    scores = [
        score(WINDOW_COUNT, RAINBAND, "1 worker", [100]),
        score(WINDOW_COUNT, RAINBAND, "2 workers", [150], cores=1.9),
        score(WINDOW_COUNT, RAINBAND, "execute_batch, 1 worker", [400]),
        score(WINDOW_COUNT, STORM, "tuned", [120], cores=1.9),
        score(WINDOW_COUNT, STORM, "best", [200], cores=1.9),
        score(WINDOW_COUNT, "bytewax", "1 process", [50]),
    ]
    assert summary(scores)[2:-1] == [
        "| window count | Apache Storm, best | 2 / 2 | 0.75× | 0.75× |",
        "| window count | bytewax, 1 process | 1 / 1 | 2× | 2× |",
    ]


def test_the_page_names_the_build_and_what_failed() -> None:
    scores = [score(CHAIN, STORM, "defaults, 1 worker", [90], problem="WrongCount: 3 trees failed")]
    text = page(TEXT, {}, PEERS, scores)
    assert "1 of 2" in text
    assert "WrongCount: 3 trees failed" in text
    assert "compiled with -O3" in text
    assert set(charts(scores)) == {"chain-acked.svg"}


def test_text_outside_the_marks_is_kept() -> None:
    assert page(TEXT, {}, {}, []).split() == TEXT.replace("stale", "").split()


def test_the_page_shows_the_stored_results() -> None:
    text, peers = (DOCS / "benchmarks.md").read_text(), load("peers.json")
    assert page(text, load("own.json"), peers, [Score(**each) for each in peers["scores"]]) == text


def test_charts_are_well_formed() -> None:
    drawing = bar_chart("a < b", "per s", [Bar("x & y", 5.0, 1.0, 9.0, True), Bar("none", 0.0, 0.0, 0.0, False)])
    ElementTree.fromstring(drawing)


@pytest.mark.parametrize(
    ("value", "text"), [(1_234_567.0, "1.23 M"), (999_900.0, "1 M"), (45_600.0, "45.6 k"), (999.4, "999"), (12.0, "12")]
)
def test_short_numbers(value: float, text: str) -> None:
    assert short(value) == text


def test_percentiles_are_of_the_samples() -> None:
    assert percentiles(histogram([0.001] * 98 + [0.01] * 2)) == {"p50": 1.0, "p99": 10.0, "p999": 10.0}
    assert percentiles({}) is None


def test_every_result_has_every_key() -> None:
    assert set(KEYS) <= set(result("x", extra=1))


def test_names_on_the_page_are_unique() -> None:
    assert len({title for title, _, _ in OWN}) == len(OWN)
    keys = [contender.key for contender in contenders()]
    assert len(set(keys)) == len(keys)
    assert [is_storm(contender) for contender in contenders()] == sorted(is_storm(c) for c in contenders())


def test_words_of_a_round_and_a_bit() -> None:
    from benchmarks.peers.corpus import corpus

    text = corpus()
    assert words_of(len(text.lines) + 10) == text.words + words_of(10)
