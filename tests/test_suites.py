"""Every test file belongs to a suite that CI or the weekly workflow runs."""

import re
import runpy
from pathlib import Path

import pytest
import yaml

ROOT = Path(__file__).parents[1]


@pytest.fixture
def suites(monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "tools")
    return runpy.run_path(str(ROOT / "tools" / "suites.py"))


def expand(patterns):
    paths = [path for pattern in patterns for path in ROOT.glob(pattern)]
    return {file for path in paths for file in (path.rglob("test_*.py") if path.is_dir() else [path])}


def list_files(command):
    """Return the files that a command passes to pytest. Naming one test does not count for its file."""
    words = [word for line in command.splitlines() if " -m pytest " in line for word in line.split()]
    named = expand(word for word in words if word.startswith("tests/"))
    return named - expand(word.removeprefix("--ignore=") for word in words if word.startswith("--ignore="))


def test_every_test_file_is_in_a_suite(suites):
    steps = [*suites["quick"](), *suites["full"]()]
    commands = {stage.command for step in steps for lane in step for stage in lane} | {*suites["WEEKLY"].values()}
    assert expand(["tests"]).difference(*map(list_files, commands)) == set()


def test_the_weekly_workflow_has_a_job_for_each_suite(suites):
    workflow = (ROOT / ".github" / "workflows" / "weekly.yml").read_text()
    assert set(re.findall(r"\{suite: ([\w-]+)", workflow)) == suites["WEEKLY"].keys()


@pytest.mark.parametrize("path", sorted(ROOT.glob(".github/workflows/*.yml")), ids=lambda path: path.name)
def test_each_job_of_a_workflow_runs_something(path):
    jobs = yaml.safe_load(path.read_text())["jobs"]
    assert [name for name, job in jobs.items() if not job.keys() & {"steps", "uses"}] == []


@pytest.mark.parametrize("lane", [0, 1], ids=["live", "held back"])
def test_a_log_ends_with_the_names_of_the_failed_tests(suites, capfd, lane):
    failure = "FAILED tests/test_shop.py::test_totals - assert 1 == 2"
    lanes = [[suites["Stage"]("passing", "echo all is well")]]
    lanes.insert(lane, [suites["Stage"]("failing", f"echo '{failure}'; echo '1 failed'; exit 1")])
    assert not suites["run"]([lanes])
    lines = capfd.readouterr().out.splitlines()
    assert lines[-1] == failure
    assert lines.count("all is well") == 1
