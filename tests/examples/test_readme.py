"""The README is short, works as printed, and shows the measured figures. `kit/pages.py` says how it is run."""

import json
import os
import re
import subprocess
import venv

import pytest

from kit.pages import BLOCK, ROOT, Reader, blocks_of

README = (ROOT / "README.md").read_text()
WORDS_MAX = 900
WORDS_WITH_CODE_MAX = 1150


def test_the_readme_is_short():
    assert len(BLOCK.sub("", README).split()) < WORDS_MAX
    assert len(README.split()) < WORDS_WITH_CODE_MAX


@pytest.mark.slow
def test_the_readme_prints_what_it_shows(tmp_path):
    Reader(tmp_path).follow(README)


@pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="set RAINBAND_LONG=1")
@pytest.mark.timeout(900)
def test_the_install_from_a_git_url_runs_the_first_job(tmp_path):
    (install,) = re.findall(r"^pip install .*", README, re.MULTILINE)
    (tmp_path / "job.py").write_text(next(block.text for block in blocks_of(README) if block.language == "python"))
    venv.create(tmp_path / "venv", with_pip=True)
    environment = {**os.environ, "RAINBAND_COMPILE": "0", "PYTHONPATH": ""}
    install = install.replace("https://HOST/rainband.git", f"file://localhost{ROOT}")
    command = f". venv/bin/activate && {install} && python job.py"
    done = subprocess.run(["sh", "-c", command], cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert '{"key":"rain","value":2}' in done.stdout, done.stderr


def test_the_table_of_speed_has_the_stored_results():
    results = json.loads((ROOT / "docs" / "benchmarks" / "results.json").read_text())
    assert f"Measured with rainband {results['runs']['steady']['rainband']} " in README

    forms = ("stream-at-least-once", "bytewax", "pathway", "quix")
    steady = [results["steady"]["forms"][form]["by_rate"]["1000"] for form in (*forms, "stream", "quix-exactly-once")]
    cells = re.findall(r"\| ([\d,.]+) ms, ([\d.]+)%", README)
    shown = [float(figure.replace(",", "")) for cell in cells for figure in cell]
    assert shown == pytest.approx([each[name] for each in steady for name in ("p50_ms", "cpu_percent")], rel=0.005)

    backlog = [results["backlog"]["forms"][form]["cpu_us_per_row"] for form in forms]
    assert list(map(float, re.findall(r"\| ([\d.]+) µs", README))) == pytest.approx(backlog, rel=0.005)
