"""The README's install works, and it names what was measured. integration/test_first_hour.py runs its examples."""

import json
import os
import re
import subprocess

import pytest

from kit.pages import ROOT, blocks_of

README = (ROOT / "README.md").read_text()


@pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="set RAINBAND_LONG=1")
@pytest.mark.timeout(900)
def test_the_install_from_a_clone_runs_the_first_job(tmp_path):
    (install,) = [block.text for block in blocks_of(README) if "pip install" in block.text]
    (tmp_path / "job.py").write_text(next(block.text for block in blocks_of(README) if block.language == "python"))
    subprocess.run(["git", "clone", "--quiet", ROOT, tmp_path / "clone"], check=True)
    environment = {**os.environ, "RAINBAND_COMPILE": "0", "PYTHONPATH": ""}
    command = f"set -e; cd clone\n{install}cd ..; python job.py"
    done = subprocess.run(["sh", "-c", command], cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert '{"key":"rain","value":2}' in done.stdout, done.stderr


def test_the_table_of_speed_names_the_release_and_the_build():
    results = json.loads((ROOT / "docs" / "benchmarks" / "results.json").read_text())
    (releases,) = re.findall(r"Measured with rainband (.*) on two", README)
    for name in "everyday", "whole-jobs", "nexmark":
        assert results["runs"][name]["rainband"] in releases
        assert results["runs"][name]["build"] in README
