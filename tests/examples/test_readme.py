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
    jobs, acked = results["everyday"], results["peers"]["each"]
    engines = ("classes", "streams", "sql", "pathway", "bytewax")
    rows = [[jobs[job][engine] for job in ("words", "sum", "window")] for engine in engines]
    rows[0].append(acked["rainband_1"]["cpu_ns"])
    cpu_ns = [*[cell for row in rows for cell in row], acked["storm"]["cpu_ns"]]
    assert re.findall(r"(?<=\| )[\d,]+(?= \|)", README) == [f"{round(1e6 / cell):,}" for cell in cpu_ns]
