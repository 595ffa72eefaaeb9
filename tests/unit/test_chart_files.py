"""The Helm chart's copies of the settings, the alert rules and the dashboard are current."""

import runpy
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def test_the_derived_files_of_the_chart_are_current():
    files = runpy.run_path(str(ROOT / "tools" / "chart_files.py"))["render"]()
    stale = [name for name, text in files.items() if (ROOT / "deploy" / "chart" / "files" / name).read_text() != text]
    assert not stale, "run: make docs"
