"""The README is short, works as printed, and shows the measured figures. `kit/pages.py` says how it is run."""

import json
import re

import pytest

from kit.pages import BLOCK, ROOT, Reader

README = (ROOT / "README.md").read_text()
WORDS_MAX = 900


def test_the_readme_is_short():
    assert len(BLOCK.sub("", README).split()) < WORDS_MAX


@pytest.mark.slow
def test_the_readme_prints_what_it_shows(tmp_path):
    Reader(tmp_path).follow(README)


def test_the_table_of_speed_has_the_stored_results():
    results = json.loads((ROOT / "docs" / "benchmarks" / "results.json").read_text())
    assert f"Measured with rainband {results['runs']['steady']['rainband']} " in README

    cells = []
    for form in ("stream", "quix-exactly-once", "stream-at-least-once", "quix", "bytewax", "pathway"):
        idle, *busy = results["steady"]["forms"][form]["by_rate"].values()
        cells.append(f"{idle['cpu_percent']:.1f}%")
        cells += [f"{figures['p50_ms']:,.0f} ms, {figures['cpu_percent']:.0f}%" for figures in busy]
    assert re.findall(r"(?<=\| )\d[^|]*%(?= \|)", README) == cells
