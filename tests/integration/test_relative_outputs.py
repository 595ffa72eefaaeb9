"""What sinks write to relative paths on a cluster outlasts deploys and kills."""

import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

from kit.chaos import wait
from rainband import Client, LocalCluster, TopologyBuilder
from rainband.sinks import FileSink, SqlSink
from rainband.sources import IterableSpout
from rainband.supervisor.embedded import EmbeddedCluster

JOB = """
from rainband.formats import Csv
from rainband.sinks import FileSink, SqlSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

class Quiet(FileSink):
    def prepare(self, context):
        open("scratch.txt", "w").close()

builder = StreamBuilder("shop")
items = builder.source(FileSpout({items!r}, outputs=["item"], follow=True))
items.write(SqlSink("items", url="sqlite:///shop.db"), name="table")
items.write(Quiet("out", format=Csv()), name="files")
topology = builder.create_topology()
"""
SCRIPT = """
CREATE TABLE items (item TEXT) WITH (connector = 'file', path = '{items}');
CREATE TABLE stored (item TEXT) WITH (connector = 'sqlite', url = 'sqlite:///script.db');
CREATE TABLE listed (item TEXT) WITH (connector = 'file', path = 'listed', format = 'csv');
INSERT INTO stored SELECT item FROM items;
INSERT INTO listed SELECT item FROM items;
"""


def read_table(path, table):
    with closing(sqlite3.connect(path)) as database:
        return [item for (item,) in database.execute(f"SELECT item FROM {table}")]


def read_files(folder):
    return [line for path in sorted(folder.glob("*.csv")) for line in path.read_text().split()[1:]]


def test_each_run_keeps_its_output(tmp_path):
    project = tmp_path / "project"
    project.mkdir()
    items = tmp_path / "items.csv"
    items.write_text("item\ntea\n")
    (project / "job.py").write_text(JOB.format(items=str(items)))
    (project / "script.sql").write_text(SCRIPT.format(items=items))
    state = tmp_path / "state"
    supervisor = state / "supervisor-1"

    with EmbeddedCluster(state) as cluster, Client(cluster.address) as client:

        def submit(*arguments):
            command = [sys.executable, "-m", "rainband", "submit", *arguments, "--nimbus", cluster.address]
            done = subprocess.run(command, cwd=project, capture_output=True, text=True, check=True)
            return done.stdout + done.stderr

        def wait_for_item(item):
            wait(lambda: any(item in read_files(out) for out in supervisor.glob("topologies/shop-*/code/out")), 60)

        for output in submit("job.py", "--dry-run"), submit("job.py"):
            assert output.count("relative path shop.db") == output.count("relative path out") == 1
        wait_for_item("tea")
        submit("job.py", "--replace")
        with items.open("a") as file:
            file.write("jam\n")
        wait_for_item("jam")
        output = submit("script.sql")
        assert "relative path script.db" in output
        assert "relative path listed" in output
        client.topology("script").wait_drained(90)
        for name in "shop", "script":
            client.topology(name).kill(wait_s=1)
        wait(lambda: not list(supervisor.glob("topologies/[!.]*/")), 60)

    runs = sorted((supervisor / "outputs" / "shop").iterdir())
    assert [read_table(run / "shop.db", "items") for run in runs] == [["tea"], ["jam"]]
    assert [read_files(run / "out") for run in runs] == [["tea"], ["jam"]]
    assert not list(supervisor.rglob("scratch.txt"))
    (run,) = (supervisor / "outputs" / "script").iterdir()
    assert read_table(run / "script.db", "stored") == read_files(run / "listed") == ["tea", "jam"]


def test_a_local_cluster_names_relative_paths_and_keeps_their_output(tmp_path, caplog):
    builder = TopologyBuilder("shop")
    builder.set_spout("items", IterableSpout(["tea"], outputs=["item"]))
    for kind, place in ("relative", "out"), ("absolute", tmp_path / "out"):
        builder.set_bolt(f"{kind}-files", FileSink(place), parallelism=2).shuffle_grouping("items")
        builder.set_bolt(f"{kind}-table", SqlSink("items", url=f"sqlite:///{place}.db")).shuffle_grouping("items")
    with LocalCluster(processes=True, supervisors=1, slots=1) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(90)
        told = [error.component for error in running.errors() if "is a relative path" in error.error]
        assert sorted(told) == ["relative-files", "relative-table"]

    (kept,) = [Path(message.rpartition(" is now in ")[2]) for message in caplog.messages if " is now in " in message]
    (database,) = kept.glob("supervisor-1/shop/*/out.db")
    assert read_table(database, "items") == ["tea"]
    shutil.rmtree(kept)
