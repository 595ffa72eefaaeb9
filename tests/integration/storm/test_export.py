"""An exported word count gives the right counts."""

import json
import os
import shutil
import sys
from pathlib import Path

import pytest
import yaml
from servers import free_port

from kit.storm import fetched
from rainband import LocalCluster, load_flux
from rainband.cli.main import run

JOB = Path(__file__).parent / "exported" / "exported_words.py"
RIGHT = [("né", 100), ("rain", 100), ("w0", 50), ("w1", 50)]


def export(folder, grouping):
    options = ["-o", str(folder), "--python", sys.executable]
    assert run(["export", "storm", str(JOB), *options, "--", str(folder), grouping]) == 0
    return folder / "topology.jar", folder / "topology.yaml"


def counts(folder):
    return sorted(entry for file in folder.glob("*.json") for entry in json.loads(file.read_text()).items())


def test_a_partial_key_grouping_becomes_storms_own_class(tmp_path):
    flux = yaml.safe_load(export(tmp_path, "partial_key_grouping")[1].read_text())
    (grouping,) = [stream["grouping"] for stream in flux["streams"] if stream["to"] == "split"]
    (key,) = flux["components"]
    assert (key["className"], key["constructorArgs"]) == ("org.apache.storm.tuple.Fields", [["line"]])
    custom = {"className": "org.apache.storm.grouping.PartialKeyGrouping", "constructorArgs": [{"ref": key["id"]}]}
    assert grouping == {"type": "CUSTOM", "streamId": "default", "customClass": custom}


def test_here(tmp_path):
    jar, file = export(tmp_path, "fields_grouping")
    shutil.unpack_archive(jar, tmp_path, "zip")
    with LocalCluster() as cluster:
        running = cluster.submit(load_flux(file, resources=tmp_path / "resources"))
        assert running.wait_until(lambda now: counts(tmp_path) == RIGHT and now.acked == 100, 60).failed == 1


@pytest.mark.skipif(not os.environ.get("RAINBAND_LONG"), reason="test_here runs the export too; set RAINBAND_LONG=1")
@pytest.mark.timeout(600)
def test_on_storm(tmp_path, monkeypatch):
    flux = fetched()
    from benchmarks.peers.meters import wait_until

    # Storm binds its ports long after they are chosen. The system would give them to other tests meanwhile.
    monkeypatch.setattr("benchmarks.peers.storm_daemons.free_ports", lambda count: [free_port() for _ in range(count)])
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1")  # its JVMs live too briefly to gain from more
    with flux.StormDaemons() as storm:
        flux.submit(storm, *export(tmp_path, "partial_key_grouping"))
        wait_until(lambda: sum(count for _, count in counts(tmp_path)) >= 300, storm.alive, 300, "too few words")
    assert counts(tmp_path) == RIGHT
