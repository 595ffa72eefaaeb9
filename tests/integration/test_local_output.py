"""A local run behaves like a shell command: it gives its reasons, and ends when its reader has gone."""

import subprocess
import sys

import pytest

JOB = """
import sqlite3
from rainband.sinks import SqlSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

builder = StreamBuilder("job")
stock = SqlSink("stock", url="sqlite:///shop.db")
%s
builder.run()
"""
ENDLESS = "numbers = builder.source(range(10**12))\n"
REJECTED = """
columns = "item TEXT NOT NULL, units INTEGER CHECK (units >= 0)"
sqlite3.connect("shop.db").execute(f"CREATE TABLE stock ({columns})")
builder.source(FileSpout("stock.jsonl", outputs=["item", "units"]), name="file").write(stock, name="stock")
"""


def start(folder, steps):
    (folder / "job.py").write_text(JOB % steps)
    pipe = subprocess.PIPE
    return subprocess.Popen([sys.executable, "job.py"], cwd=folder, stdout=pipe, stderr=pipe, text=True)


@pytest.mark.parametrize(
    ("steps", "code"),
    [
        ("numbers.print()", 0),
        ("numbers.to('show', lambda number: print(number))", 0),
        ("numbers.print(); numbers.write(stock, name='stock')", 141),
    ],
)
def test_the_run_ends_when_its_reader_has_gone(tmp_path, steps, code):
    with start(tmp_path, ENDLESS + steps) as job:
        try:
            job.stdout.readline()
            job.stdout.close()
            assert job.wait(60) == code
        finally:
            job.kill()
        notes = job.stderr.read()
    assert "Traceback" not in notes
    assert "BrokenPipe" not in notes
    assert ("'stock' may lack rows" in notes) == (code == 141)


@pytest.mark.parametrize("command", [["job.py"], ["-m", "rainband", "local", "job.py"]], ids=["python", "local"])
def test_the_exit_code_survives_buffered_output_and_a_closed_stderr(tmp_path, monkeypatch, command):
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    job_text = JOB % (ENDLESS + "numbers.print(); numbers.write(stock, name='stock')")
    (tmp_path / "job.py").write_text(job_text.replace("builder.run()", "if __name__ == '__main__': builder.run()"))
    with subprocess.Popen(
        [sys.executable, *command], cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    ) as job:
        try:
            next(line for line in job.stdout if line.startswith(b"{"))
            job.stdout.close()
            assert job.wait(60) == 141
        finally:
            job.kill()


def test_each_group_of_dead_letters_gets_one_reason_even_without_a_reader(tmp_path):
    rows = ['{"item": "tea", "units": 3}', '{"item": null, "units": 1}', *['{"item": "jam", "units": -1}'] * 2, "oops"]
    (tmp_path / "stock.jsonl").write_text("\n".join(rows) + "\n")
    with start(tmp_path, REJECTED) as job:
        job.stdout.close()
        notes = job.stderr.read()
    assert job.returncode == 1
    assert notes.count("stock: 2 rows dead-lettered: FailTuple: CHECK constraint failed") == 1, notes
    assert notes.count("stock: 1 row dead-lettered: FailTuple: NOT NULL constraint failed") == 1, notes
    assert notes.count("it is not JSON") == 1, notes
