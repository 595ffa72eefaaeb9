"""`rainband local` on files and on standard input."""

import subprocess
import sys

from kit.items import message

PROGRAM = """
from rainband import TopologyBuilder
from rainband.formats import Csv, Json
from rainband.sinks import PrintSink
from rainband.sources import FileSpout

builder = TopologyBuilder("piped")
builder.set_spout("rows", FileSpout(%s))
builder.set_bolt("show", PrintSink(format=Csv())).global_grouping("rows")
topology = builder.create_topology()
"""


def local(folder, arguments, text="", options=()):
    (folder / "job.py").write_text(PROGRAM % arguments)
    command = [sys.executable, "-m", "rainband", "local", "job.py", *options]
    return subprocess.run(command, input=text, cwd=folder, capture_output=True, text=True, check=False)


def test_standard_input_gives_its_fields_and_rows(tmp_path):
    done = local(tmp_path, '"-", format=Csv()', "a;b\n1;2\n3;4")
    assert (done.returncode, done.stdout[:12]) == (0, "a,b\n1,2\n3,4\n"), done.stderr


def test_fields_are_inferred_from_a_document_that_is_larger_than_a_pipe(tmp_path):
    text = message([1, 2], "a" * 100_000, indent=2) + message([3], "b" * 5_000_000)
    done = local(tmp_path, '"-", format=Json(each="events")', text)
    assert (done.returncode, done.stdout[:9]) == (0, "id\n1\n2\n3\n"), done.stderr


def test_real_workers_print_their_rows_but_not_their_logs(tmp_path):
    (tmp_path / "a.csv").write_text("a;b\n1;2\n3;4")
    done = local(tmp_path, repr(str(tmp_path / "a.csv")), options=["--processes"])
    assert (done.returncode, done.stdout.partition("COMPONENT")[0]) == (0, "a,b\n1,2\n3,4\n"), done.stderr


def test_a_wrong_name_stops_the_bar_and_ends_with_the_error(tmp_path):
    (tmp_path / "a.csv").write_text("zone,fare\n" + "a,1\n" * 100)
    done = local(tmp_path, '"a.csv", outputs=["zone", "fair"]')
    assert done.returncode == 1
    assert "a.csv line 2: the header has no column 'fair'" in done.stderr.splitlines()[-1]
    assert "-----] " in done.stderr
