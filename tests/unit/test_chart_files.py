"""The Helm chart's copies of the settings, the alert rules and the dashboard are current."""

import json
import re
import runpy
from pathlib import Path

from rainband.core.config.options import OPTIONS

ROOT = Path(__file__).resolve().parents[2]


def test_the_derived_files_of_the_chart_are_current():
    files = runpy.run_path(str(ROOT / "tools" / "chart_files.py"))["render"]()
    stale = [name for name, text in files.items() if (ROOT / "deploy" / "chart" / "files" / name).read_text() != text]
    assert not stale, "run: make docs"


def test_the_chart_accepts_a_zookeeper_url_and_none_where_the_daemons_do():
    rules = json.loads((ROOT / "deploy" / "chart" / "files" / "settings.json").read_text())
    assert re.match(rules["RAINBAND_NIMBUS_STATE"]["pattern"], "zookeeper://a:2181,b:2181/rainband")
    assert [name for name, option in OPTIONS.items() if option.allows_none != ("optional" in rules[option.env])] == []
