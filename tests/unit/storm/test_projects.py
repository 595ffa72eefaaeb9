"""Reading and running streamparse projects."""

import json
import os

import pytest

from rainband import LocalCluster, UsageError, load_streamparse
from rainband.cli.main import run

PARTS = """
from streamparse import Bolt, Spout

class Endless(Spout):
    outputs = ["items"]

    def next_tuple(self):
        while True:
            self.emit([[1]])

class Changes(Bolt):
    def process(self, tup):
        assert tup.values.items.pop() == 1
"""
TOPOLOGY = """
from streamparse import JavaBolt, Topology
from endless_parts import Changes, Endless

class Job(Topology):
    config = {"b": "class", "c": "class"}
    endless = Endless.spec()
    one = Changes.spec(inputs=[endless], par={"prod": 2, "beta": 1})
    other = Changes.spec(inputs=[endless], config={"streamparse.mode": "inline"})
"""
CONFIG = {"envs": {"prod": {"options": dict.fromkeys("abc", "file")}, "beta": {}}}


@pytest.fixture
def job(tmp_path):
    files = {"src/endless_parts.py": PARTS, "topologies/job.py": TOPOLOGY, "config.json": json.dumps(CONFIG)}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path / "topologies/job.py"


def test_the_order_of_settings(job):
    topology = load_streamparse(job, environment="prod", options={"c": "given"})
    assert topology.plan.config["app"] == {"a": "file", "b": "class", "c": "given"}
    assert "'one' has par=2" in topology.with_config({"topology.workers": 1}).warnings[0]


@pytest.mark.slow
def test_a_spout_that_never_returns_delivers_and_each_bolt_has_its_own_lists(job):
    before = os.getcwd()
    with LocalCluster() as cluster:
        running = cluster.submit(load_streamparse(job, environment="beta"))
        assert running.wait_until(lambda now: now.components["one"].acked > 3000, 60).errors == 0
    assert os.getcwd() == before


@pytest.mark.slow
def test_running_for_a_time_succeeds(job):
    assert run(["local", str(job), "--environment", "beta", "--for", "0.1s", "-c", "my.key=1"]) == 0


@pytest.mark.parametrize(
    ("line", "given", "said"),
    [
        ("", {"environment": None}, "several environments.*prod, beta"),
        ("", {"options": {"streamparse.mode": "fast"}}, "thread, inline, process"),
        ("    j = JavaBolt.spec(full_class_name='com.acme.B', args_list=[])", {}, r"Java.*'j' \(com.acme.B\)"),
        ("    x = Changes.spec(inputs=[endless['no']])", {}, "job.py:10.*no stream 'no'"),
    ],
)
def test_mistakes_are_named(job, line, given, said):
    job.write_text(TOPOLOGY + line)
    with pytest.raises(UsageError, match=said):
        load_streamparse(job, **{"environment": "beta", **given})


def test_clojure_is_refused(job):
    with pytest.raises(UsageError, match="Clojure"):
        load_streamparse(job.with_suffix(".clj"))


def test_a_setting_may_name_a_file_as_storm_unpacks_it(job):
    options = {"b": "resources/endless_parts.py", "c": "resources/other"}
    app = load_streamparse(job, environment="beta", options=options).plan.config["app"]
    assert app == {"b": "endless_parts.py", "c": "resources/other"}
