"""The page of the benchmarks shows the figures of one run, and nothing that was not measured."""

from __future__ import annotations

import json

import pytest

from benchmarks import report
from benchmarks.common_jobs.catalogue import JOBS
from benchmarks.pages import README_TEMPLATE, TEMPLATE, list_releases, page, readme, short
from benchmarks.peer_jobs import measure as peer_jobs
from benchmarks.report import DOCS, RESULTS
from benchmarks.results import KEYS, histogram, percentiles, result
from benchmarks.throughput import words_of

MEASURED = {"ours": {"per_s": 1_500_000}, "theirs": [{"per_s": rate, "steps": [0, rate]} for rate in (9e5, 1e6, 5e6)]}


@pytest.mark.parametrize(
    ("figure", "text"),
    [("ours.per_s", "1.5 M"), ("theirs.per_s", "1 M"), ("theirs.steps.1", "1 M"), ("ours.per_s / theirs.per_s", "1.5")],
)
def test_a_figure_is_the_median_of_its_rounds(figure, text) -> None:
    assert page(f"before {{{figure}}} after", MEASURED) == f"before {text} after"


def test_a_spread_is_the_range_of_the_rounds() -> None:
    assert page("{~theirs.per_s}", MEASURED) == "1 (0.9–5) M"
    assert page("{~new / old}", {"new": [2, 9, 4], "old": [1, 3, 4]}) == "2 (1–3)"
    with pytest.raises(KeyError):
        page("{~ours.per_s}", MEASURED)


def test_a_figure_that_was_not_measured_is_refused() -> None:
    with pytest.raises(KeyError):
        page("{ours.latency}", MEASURED)


def test_a_section_appears_once_its_benchmark_was_measured() -> None:
    template = "<!-- if ours -->\n{ours.per_s}\n<!-- end -->\n<!-- if long -->\n{long.gap_s}\n<!-- end -->\nrest"
    assert page(template, MEASURED) == "1.5 M\nrest"
    assert page("<!-- if ours.gap_s -->\n{ours.gap_s}\n<!-- end -->\nrest", MEASURED) == "rest"


def test_some_results_are_measured_anew_and_the_others_stay(tmp_path, monkeypatch) -> None:
    before = json.loads(RESULTS.read_text())
    (tmp_path / "results.json").write_text(json.dumps(before))
    (tmp_path / "reference").mkdir()
    monkeypatch.setattr(report, "DOCS", tmp_path)
    monkeypatch.setattr(report, "RESULTS", tmp_path / "results.json")
    (tmp_path / "README.md").write_text(report.README.read_text())
    monkeypatch.setattr(report, "README", tmp_path / "README.md")
    monkeypatch.setattr(report, "is_idle", lambda: False)
    monkeypatch.setattr(report, "measure", lambda arguments, rounds: [{"times": {"rate": 0.97}}] * rounds)
    assert report.measure_all(5, "hot-key") == 0
    after, text = json.loads(report.RESULTS.read_text()), (tmp_path / "reference" / "benchmarks.md").read_text()
    assert {name for name in after if after[name] != before.get(name)} == {"hot-key", "runs"}
    assert "has 0.97 (0.97–0.97) times the rate" in text
    assert "busy with other work | 5 |" in text
    assert report.measure_all(5, "hot") == 1


@pytest.mark.parametrize(("checkpoints", "files", "seconds"), [(4, None, None), (9, "5", None), (9, None, 2)])
def test_a_shortened_run_is_not_stored(checkpoints, files, seconds, tmp_path, monkeypatch) -> None:
    (tmp_path / "results.json").write_text(RESULTS.read_text())
    monkeypatch.setattr(report, "RESULTS", tmp_path / "results.json")
    monkeypatch.setattr(report, "write_page", lambda results: None)
    monkeypatch.setattr(report, "is_idle", lambda: True)
    monkeypatch.setattr(report, "measure", lambda arguments, rounds: {"checkpoints": checkpoints})
    if files:
        monkeypatch.setenv("RAINBAND_BENCH_FILES", files)
    assert report.measure_all(3, "everyday", seconds) == 1
    assert json.loads(report.RESULTS.read_text()) == json.loads(RESULTS.read_text())


def test_the_page_shows_the_stored_results() -> None:
    results = json.loads(RESULTS.read_text())
    assert page(TEMPLATE.read_text(), results) == (DOCS / "reference" / "benchmarks.md").read_text()


def test_the_readme_shows_the_stored_results() -> None:
    stored = report.README.read_text()
    assert readme(stored, json.loads(RESULTS.read_text())) == stored


def test_the_readme_names_the_version_that_was_measured() -> None:
    results = json.loads(RESULTS.read_text())
    for run in results["runs"].values():
        run["rainband"] = "9.8.7"
    assert "Measured with rainband 9.8.7 on" in readme(report.README.read_text(), results)
    results["runs"]["nexmark"]["rainband"] = "9.8.6"
    assert "Measured with rainband 9.8.6 and 9.8.7 on" in readme(report.README.read_text(), results)


def test_the_readme_has_figures_of_no_release_that_it_does_not_assign_to_its_rows() -> None:
    """After a new measurement of one group of rows, repeat the rest of that group."""
    results = json.loads(RESULTS.read_text())
    other_rows = [line for line in README_TEMPLATE.read_text().splitlines() if "{peer-jobs." not in line]
    assert list_releases("\n".join(other_rows), results) == [results["runs"]["whole-jobs"]["rainband"]]


def test_the_page_shows_each_common_job() -> None:
    template = TEMPLATE.read_text()
    results = json.loads(RESULTS.read_text())
    results["common-jobs"] = {name: {"rainband": [6, 8, 20], "reference": [2, 2, 2]} for name in JOBS}
    assert page(template, results).count(" 8 | 4 (3–10)× |") == len(JOBS)
    assert [name for name in JOBS if f"{{common-jobs.{name}.rainband}}" not in template] == []


def test_the_page_shows_each_job_of_the_peers() -> None:
    template = TEMPLATE.read_text()
    assert [name for name in peer_jobs.JOBS if f"{{peer-jobs.{name}.faster}}" not in template] == []


@pytest.mark.parametrize(("ours", "faster"), [([1, 2], "rainband"), ([1, 5], "a tie"), ([3, 5], "**bytewax**")])
def test_the_faster_side_wins_every_round_against_the_best_peer(ours, faster) -> None:
    costs = {"rainband": ours, "loop": [0.5, 0.5], "bytewax": [2, 4], "pathway": [9, 3]}
    assert peer_jobs.rank(costs) == {"best": [2, 4], "best_name": "bytewax", "faster": faster}


def test_every_benchmark_on_the_page_names_its_release() -> None:
    results = json.loads(RESULTS.read_text())
    for number, run in enumerate(results["runs"].values()):
        run["rainband"] = f"9.8.{number}"
    text = page(TEMPLATE.read_text(), results)
    for run in results["runs"].values():
        assert f"| `{run['command']}` | {run['date']} | {run['rainband']}, {run['build']} |" in text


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


@pytest.mark.slow
def test_words_of_a_round_and_a_bit() -> None:
    from benchmarks.peers.corpus import corpus

    text = corpus()
    assert words_of(len(text.lines) + 10) == text.words + words_of(10)
