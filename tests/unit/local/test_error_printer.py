"""What a program sees of the errors in its bolts."""

import logging
import subprocess
import sys

import pytest

from rainband import LocalCluster
from rainband.streams import StreamBuilder

JOB = """
from rainband.streams import StreamBuilder

def parse(row):
    return 1 / row["n"] if row["n"] < 1 else int("x")

async def fetch(row):
    return row

builder = StreamBuilder("job")
builder.source([{"n": n % 2} for n in range(4)]).map(fetch).map(parse, max_retries=0).print()
builder.run()
"""


def parse(row):
    return 1 / row["n"] if row["n"] < 1 else int("x")


def run_cluster():
    builder = StreamBuilder("job")
    builder.source([{"n": n % 2} for n in range(8)]).map(parse, max_retries=0).print()
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(builder.create_topology()).wait_drained(60)


def test_each_cluster_prints_each_distinct_error_once(monkeypatch, capsys):
    monkeypatch.setattr(logging.root, "handlers", [])
    for _ in range(2):
        run_cluster()
        printed = capsys.readouterr().err
        assert [printed.count(text) for text in ("Traceback", "ZeroDivisionError", "ValueError")] == [2, 1, 1]


def test_a_program_that_has_configured_logging_gets_only_log_records(capsys, caplog):
    run_cluster()
    assert capsys.readouterr().err == ""
    assert "ZeroDivisionError" in caplog.text


def run_python(folder, *arguments, typed=""):
    (folder / "job.py").write_text(JOB)
    command = [sys.executable, *arguments, "job.py"]
    return subprocess.run(command, cwd=folder, input=typed, capture_output=True, text=True, timeout=120, check=False)


@pytest.mark.slow
def test_python_shows_each_traceback_once(tmp_path):
    done = run_python(tmp_path)
    assert (done.returncode, done.stderr.count("line 5, in parse")) == (1, 2)
    assert "-v" not in done.stdout


@pytest.mark.slow
def test_pdb_stops_in_plain_and_async_steps(tmp_path):
    typed = "tbreak 8\ntbreak 5\ncontinue\np 'async', row\ncontinue\np 'plain', row\ncontinue\n"
    printed = run_python(tmp_path, "-m", "pdb", typed=typed).stdout
    assert "('async', {'n': 0})" in printed
    assert "('plain', {'n': " in printed
