"""Scripts that are started as a user would, with real workers that are killed."""

import json
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
from collections import Counter
from contextlib import closing, suppress
from pathlib import Path

import apache_beam as beam
import pytest
from beam.pipelines import RUNNER, pipeline

from rainband import Client, TopologyFailed
from rainband.beam import launching
from rainband.supervisor.embedded import EmbeddedCluster

ROOT = Path(__file__).resolve().parents[2]
VISITS, TOTALS = ROOT / "examples" / "beam" / "visits.py", ROOT / "tests" / "beam" / "jobs" / "totals.py"
BILLS = TOTALS.with_name("bills.py")
PATIENCE_S = 200


@pytest.fixture(scope="module")
def nimbus(tmp_path_factory):
    cluster = EmbeddedCluster(tmp_path_factory.mktemp("cluster"), supervisors=1, slots=4)
    cluster.start()
    yield cluster.address
    cluster.stop()


@pytest.fixture
def client(nimbus):
    with Client(nimbus) as connected:
        yield connected
        for summary in connected.topologies():
            connected.topology(summary.name).kill(wait_s=0, drop_state=True)


def submit(nimbus, *arguments):
    flags = [RUNNER, f"--rainband_nimbus={nimbus}", "--job_name=job", "--no_wait_until_finish"]
    return subprocess.run([sys.executable, "-P", *arguments, *flags], capture_output=True, text=True, check=False)


def start(client, nimbus, *arguments):
    done = submit(nimbus, *arguments)
    assert done.returncode == 0, done.stderr
    return client.topology("job")


def rows_of(path, query):
    with closing(sqlite3.connect(path)) as database, suppress(sqlite3.OperationalError):  # no table yet
        return database.execute(query).fetchall()
    return []


def kill_a_worker(running):
    worker = running.wait_running(PATIENCE_S).workers[-1]
    os.kill(worker.pid, signal.SIGKILL)


def test_the_example_writes_each_visit_once_although_a_worker_is_killed(client, nimbus, tmp_path):
    def click(hours):
        with open(tmp_path / "clicks.jsonl", "a") as file:
            for at in [hour * 3600 + minute * 60 for hour in hours for minute in range(5)]:
                file.writelines(json.dumps({"user": f"u{user}", "at": at}) + "\n" for user in range(100))

    def visits():
        return rows_of(tmp_path / "db", "select user, clicks from visits")

    click(range(10))
    running = start(client, nimbus, VISITS, tmp_path / "*.jsonl", f"sqlite:///{tmp_path}/db", "--rainband_workers=2")
    running.wait_until(lambda _: len(visits()) == 900, PATIENCE_S)  # the visits of the last hour are open
    click(range(10, 20))
    kill_a_worker(running)
    click(range(20, 31))
    after = running.wait_until(lambda _: len(visits()) >= 3000, PATIENCE_S)
    assert Counter(visits()) == {(f"u{user}", 5): 30 for user in range(100)}
    assert after.restarts == 1
    assert {"Read", "Count.CombinePerKey-CountCombineFn.Group", "Write"} < set(after.components)


def test_the_manual_shows_that_example():
    shown = (ROOT / "docs" / "reference" / "beam.md").read_text().split("```py\n")[1].split("```")[0]
    assert shown in VISITS.read_text()


def test_a_package_with_classes_as_keys_and_relative_paths_gives_beams_results(nimbus, tmp_path):
    def start_in(name, *flags):
        (tmp_path / name / "in").mkdir(parents=True)
        for number in range(3):
            lines = [f"town{index % 7},{index % 2}\n" for index in range(number, 60)]
            (tmp_path / name / "in" / f"{number}.csv").write_text("".join(lines))
        variables = os.environ | {"PYTHONPATH": f"{tmp_path}/code{os.pathsep}{os.environ.get('PYTHONPATH', '')}"}
        command = [sys.executable, "-P", "-m", "shop.main", *flags]
        return subprocess.Popen(command, cwd=tmp_path / name, env=variables, stderr=subprocess.PIPE, text=True)

    def results(name, program):
        log = program.communicate()[1]
        assert program.returncode == 0, log
        return Counter(line for file in (tmp_path / name).glob("out/*") for line in file.read_text().splitlines())

    shutil.copytree(TOTALS.with_name("shop"), tmp_path / "code" / "shop")
    with start_in("beam", "--runner=FnApiRunner") as beams:
        ours = results("ours", start_in("ours", RUNNER, f"--rainband_nimbus={nimbus}", "--rainband_workers=2"))
        assert ours == results("beam", beams)
    assert {"a note", "(Place(town='rome'), 1)", "(<Size.SMALL: 0>, 88)", "('in/0.csv', 480)", "'TOWN0'"} < set(ours)


def test_a_job_that_is_killed_fails_its_script(client, nimbus, tmp_path, monkeypatch):
    monkeypatch.setattr(launching, "project_folder", lambda: None)
    p = pipeline(f"--rainband_nimbus={nimbus}", "--job_name=job")
    p | beam.Impulse() | beam.Map(lambda _: __import__("time").sleep(600))
    result = p.run()
    client.topology("job").kill(wait_s=0, drop_state=True)
    with pytest.raises(TopologyFailed, match="job was killed before it finished"):
        result.wait_until_finish()
    assert result.state == "CANCELLED"


@pytest.mark.slow
def test_class_keys_side_inputs_and_waiting_elements_outlive_updates(client, nimbus, tmp_path):
    def order(number):
        (tmp_path / f"orders{number}.jsonl").write_text("".join(f'{{"name": "u{user}"}}\n' for user in range(20)))

    def bills(number):
        query = f"select name, sides from bills where count = {number}"
        running.wait_until(lambda _: len(rows_of(tmp_path / "db", query)) >= 20, PATIENCE_S)
        found = rows_of(tmp_path / "db", query)
        assert sorted(name for name, _ in found) == sorted(f"u{user}" for user in range(20))
        return {sides for _, sides in found}

    order(1)
    running = start(client, nimbus, BILLS, tmp_path, "name", "prices,endless", "--rainband_workers=2")
    running.wait_until(lambda now: now.components["Bill"].executed >= 22, PATIENCE_S)
    changes = "--update", '--transform_name_mapping={"endless": ""}', "--rainband_workers=3"
    running = start(client, nimbus, BILLS, tmp_path, "name", "levies,prices", *changes)
    assert bills(1) == {'{"levies": ["levies"], "prices": ["prices"]}'}

    refusal = submit(nimbus, BILLS, tmp_path, "other", "levies,prices", "--update").stderr
    assert "'Bill' has state for keys of the class __main__.Buyer(name), whose name or fields" in refusal
    changes = "--update", '--transform_name_mapping={"levies": "", "prices": ""}'
    running = start(client, nimbus, BILLS, tmp_path, "name", "prices", *changes)
    order(2)
    assert bills(2) == {'{"prices": ["prices"]}'}

    running.rollback()  # to a version whose side input 'prices' was replaced by a new reading
    order(3)
    with pytest.raises(TopologyFailed, match="an update has deleted the side input 'prices/"):
        bills(3)


@pytest.mark.slow
def test_state_outlives_a_kill_a_failure_and_updates(client, nimbus, tmp_path):
    def wait_for(step, count):
        query = f"select 1 from totals where step = '{step}'"
        running.wait_until(lambda _: len(rows_of(tmp_path / "db", query)) >= count, PATIENCE_S)

    def renaming(old, new):
        return TOTALS, url, new, "--update", f"--transform_name_mapping={json.dumps({old: new})}"

    url = f"sqlite:///{tmp_path}/db"
    assert "there is no job job to update" in submit(nimbus, TOTALS, url, "Old", "--update").stderr
    running = start(client, nimbus, TOTALS, url, "Old", "--rainband_workers=2")
    wait_for("Old", 50)
    kill_a_worker(running)
    wait_for("Old", len(rows_of(tmp_path / "db", "select 1 from totals")) + 200)
    assert "--transform_name_mapping" in submit(nimbus, TOTALS, url, "New", "--update").stderr

    failed = submit(nimbus, *renaming("Old", "Broken"))
    assert "the new code is wrong [while running 'Broken']" in failed.stderr
    assert "then run the pipeline with --update --job_name=job" in failed.stderr
    assert "totals.py" in failed.stderr.partition("TopologyFailed")[2].partition("File ")[2].splitlines()[0]

    running = start(client, nimbus, *renaming("Broken", "New"))
    wait_for("New", 50)
    rows = rows_of(tmp_path / "db", "select key, total from totals")
    for key in range(5):
        totals = sorted(total for found, total in rows if found == key)
        assert totals == list(range(1, len(totals) + 1))


@pytest.mark.slow
def test_beams_word_count_is_exact_although_a_worker_is_killed(client, nimbus, tmp_path):
    words = [f"w{number * number % 5003}" for number in range(600_000)]
    (tmp_path / "in").write_text("".join(" ".join(words[at : at + 10]) + "\n" for at in range(0, len(words), 10)))
    flags = [f"--input={tmp_path}/in", f"--output={tmp_path}/out", "--rainband_workers=2", "--job_name=job"]
    command = [sys.executable, "-P", "-m", "apache_beam.examples.wordcount", RUNNER, f"--rainband_nimbus={nimbus}"]
    with subprocess.Popen([*command, *flags], stderr=subprocess.PIPE, text=True) as program:
        assert any("submitted job" in line for line in program.stderr)
        running = client.topology("job")
        running.wait_until(lambda now: any(one.executed > 1000 for one in now.components.values()), PATIENCE_S)
        kill_a_worker(running)
        log = program.stderr.read()
    assert program.returncode == 0, log
    lines = [line.split(": ") for file in tmp_path.glob("out-*") for line in file.read_text().splitlines()]
    assert sorted((word, int(count)) for word, count in lines) == sorted(Counter(words).items())
    assert client.topologies() == ()
