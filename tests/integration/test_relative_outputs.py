"""The relative path of a sink is one place, through deploys and on every supervisor of a machine."""

import sqlite3
import subprocess
import sys
from contextlib import closing

from kit.chaos import wait
from rainband import Client, LocalCluster, TopologyBuilder
from rainband.formats import Csv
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
CREATE TABLE stored (item TEXT) WITH (connector = 'sqlite', url = 'sqlite:///file:script.db?uri=true');
CREATE TABLE listed (item TEXT) WITH (connector = 'file', path = 'listed', format = 'csv');
INSERT INTO stored SELECT item FROM items;
INSERT INTO listed SELECT item FROM items;
"""


def read_table(path, table):
    with closing(sqlite3.connect(path)) as database:
        return [item for (item,) in database.execute(f"SELECT item FROM {table}")]


def read_files(folder):
    return [line for path in sorted(folder.glob("*.csv")) for line in path.read_text().split()[1:]]


def test_all_runs_write_to_one_place(tmp_path):
    project = tmp_path / "project"
    project.mkdir()
    items = tmp_path / "items.csv"
    items.write_text("item\ntea\n")
    (project / "job.py").write_text(JOB.format(items=str(items)))
    (project / "script.sql").write_text(SCRIPT.format(items=items))
    state = tmp_path / "state"
    outputs = state / "supervisor-1" / "outputs"

    with EmbeddedCluster(state, supervisors=2, slots=2) as cluster, Client(cluster.address) as client:

        def submit(*arguments):
            command = [sys.executable, "-m", "rainband", "submit", *arguments, "--nimbus", cluster.address]
            done = subprocess.run(command, cwd=project, capture_output=True, text=True, check=True)
            return done.stdout + done.stderr

        def wait_for_items(*expected):
            wait(lambda: read_files(outputs / "shop" / "out") == list(expected), 60)

        assert "warning" not in submit("job.py")
        wait_for_items("tea")
        running = client.topology("shop")
        notices = {error.error.rpartition(" go to ")[2].strip() for error in running.errors()}
        assert notices == {str(outputs / "shop" / "out"), str(outputs / "shop" / "shop.db")}
        (first,) = running.summary().assignment.hosts
        client.drain(first)
        submit("job.py", "--replace")
        assert first not in running.summary().assignment.hosts
        with items.open("a") as file:
            file.write("jam\n")
        wait_for_items("tea", "jam")
        submit("script.sql")
        client.topology("script").wait_drained(90)
        for name in "shop", "script":
            client.topology(name).kill()
        wait(lambda: not list(state.glob("*/topologies/[!.]*/")), 60)

    assert read_table(outputs / "shop" / "shop.db", "items") == ["tea", "jam"]
    assert read_table(outputs / "script" / "script.db", "stored") == ["tea", "jam"]
    assert read_files(outputs / "script" / "listed") == ["tea", "jam"]
    assert not list(state.rglob("scratch.txt"))
    assert outputs.stat().st_mode & 0o777 == 0o700


def test_a_local_cluster_of_processes_writes_where_it_runs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    builder = TopologyBuilder("shop")
    builder.set_spout("items", IterableSpout(["tea"], outputs=["item"]))
    builder.set_bolt("files", FileSink("out", format=Csv()), parallelism=2).shuffle_grouping("items")
    builder.set_bolt("table", SqlSink("items", url="sqlite:///out.db")).shuffle_grouping("items")
    with LocalCluster(processes=True, supervisors=1, slots=1) as cluster:
        cluster.submit(builder.create_topology()).wait_drained(90)
    assert read_table(tmp_path / "out.db", "items") == read_files(tmp_path / "out") == ["tea"]
