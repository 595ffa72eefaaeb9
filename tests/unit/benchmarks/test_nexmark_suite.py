"""The benchmark `nexmark` checks what it measures, and its results fill the pages."""

import json
from dataclasses import replace

import pytest

from benchmarks import report
from benchmarks.nexmark import on_rainband
from benchmarks.nexmark.answers import prepare_trial
from benchmarks.nexmark.measure import summarize
from benchmarks.nexmark.suite import CASES
from benchmarks.pages import TEMPLATE, page, readme
from benchmarks.results import WrongCount


def test_the_pages_show_the_mean_and_the_worst_query():
    queries = {name: {"rainband": [4.0]} for name in CASES}
    for name, case in CASES.items():
        if case.runs_in_flink:
            queries[name] |= {"flink": [2.0 if name == "16" else 8.0], "flink_checkpoints": [16.0]}
    summaries = {peer: summarize(queries, peer) for peer in ("flink", "flink_checkpoints")}
    results = json.loads(report.RESULTS.read_text())
    results["nexmark"] = {"events": 400_000, "queries": queries, **summaries}
    results["runs"]["nexmark"] = results["runs"]["everyday"]
    (row,) = [line for line in readme(report.README.read_text(), results).splitlines() if "Nexmark queries" in line]
    assert "| 0.53× |" in row
    assert "query 16 (2×)" in row
    assert "| 3, join | 4 | 8 | 0.5 (0.5–0.5)× | 16 | 0.25× |" in page(TEMPLATE.read_text(), results)
    assert "400 k events" in page(TEMPLATE.read_text(), results)


@pytest.mark.slow
def test_a_wrong_result_is_not_measured(tmp_path, monkeypatch):
    monkeypatch.setattr("benchmarks.peers.corpus.CACHE", tmp_path)
    trial = prepare_trial(CASES["16"], 2000)
    assert on_rainband.run(trial) > 0
    with pytest.raises(WrongCount, match="rainband has the sums"):
        on_rainband.run(replace(trial, sums=[trial.sums[0] + 1, *trial.sums[1:]]))
