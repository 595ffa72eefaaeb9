"""A local run without a state directory saves the dead letters whose rows their source has forgotten."""

import json
import os
import signal
import stat
import subprocess
import sys

import pytest

from kit.connectors import WAIT_S, until

JOB = """
import sys
import time
from pathlib import Path

from rainband import FailTuple
from rainband.sources import LeasedQueue, LeasedSpout, Message
from rainband.streams import StreamBuilder

BODIES = [b'{"id": 0}', b"\\xff\\0", b"{" + b"x" * 1_500_000, b'{"id": 1}', b'{"id": 2}']


class Queue(LeasedQueue):
    def receive(self, limit, lease_s, wait_s):
        time.sleep(0.05)
        if Path(FOLDER, "received").exists():
            return []
        Path(FOLDER, "received").touch()
        return [Message(str(number), body, number) for number, body in enumerate(BODIES)]

    def extend(self, receipts, lease_s):
        pass

    def delete(self, receipts):
        with Path(FOLDER, "deleted").open("a") as file:
            file.write("." * len(receipts))


def check(row):
    if row["id"] % 2:
        raise FailTuple("it is odd")


builder = StreamBuilder("shop", {"topology.tap.mask": ["id"], "topology.max.value.bytes": 4_000_000})
spout = LeasedSpout(Queue(), outputs=["id"])
spout.max_retries = 0
builder.source(spout, name="queue").to("check", check)
builder.source([{"id": 3}], name="list").to("other", check)
if HAS_STATE:
    builder.source([{"id": 4}]).key_by("id").count().to("show", print)
topology = builder.create_topology()
"""


def run_job(folder, has_state, *options):
    """Return what the run has printed, and the files of dead letters."""
    (folder / "job.py").write_text(f"FOLDER = {str(folder)!r}\nHAS_STATE = {has_state}\n{JOB}")
    deleted = folder / "deleted"
    argv = [sys.executable, "-m", "rainband", "local", "job.py", *options]
    with subprocess.Popen(argv, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            until(lambda: process.poll() is not None or (deleted.exists() and deleted.read_text() == "....."))
        finally:
            process.send_signal(signal.SIGINT)
        return process.communicate(timeout=WAIT_S)[0], list(folder.glob("*.jsonl"))


@pytest.mark.parametrize(("has_state", "options"), [(False, []), (True, ["--json"]), (False, ["--processes"])])
def test_the_file_has_whole_rows_and_is_private(tmp_path, has_state, options):
    output, files = run_job(tmp_path, has_state, *options)
    assert len(files) == 1, output
    assert f"saved 3 dead letters and late rows, which their source will not send again, in {files[0]}" in output
    assert stat.S_IMODE(os.stat(files[0]).st_mode) == 0o600
    letters = [json.loads(line) for line in files[0].read_text().splitlines()]
    assert [(letter["component"], letter["values"]) for letter in letters] == [
        ("queue", {"raw": {"base64": "/wA="}}),
        ("queue", {"raw": "{" + "x" * 1_500_000}),
        ("check", {"id": 1}),
    ]


def test_a_run_with_a_state_directory_needs_no_file(tmp_path):
    output, files = run_job(tmp_path, True, "--state", "state")
    assert "dead-lettered" in output
    assert files == []
