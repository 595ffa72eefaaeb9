"""`rainband local --bounded --state` reads what is new in its files, and keeps the last windows for the next run."""

import gzip
import json
import time

import pytest

from rainband import InvalidTopology, LocalCluster, TopologyBuilder
from rainband.cli.main import run
from rainband.connectors.files.source.source import FileSource
from rainband.sources import FileSpout, GeneratedSpout, KinesisSpout, PostgresChanges, ScheduleSpout, SqlSpout

pytestmark = pytest.mark.slow

JOB = """
from rainband import Tumbling
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

builder = StreamBuilder("visits")
visits = builder.source(FileSpout({path!r}, follow=True, outputs=["at"], event_time="at"), name="visits")
visits{step}.window(Tumbling(60), lateness_s=0).count(name="minutes").print()
topology = builder.create_topology()
"""
QUERY = """
CREATE TABLE visits ("at" BIGINT, moment AS to_timestamp("at"), WATERMARK FOR moment AS moment)
WITH (connector = 'file', path = '{path}', follow = {follow});
SELECT count(*) AS value FROM TUMBLE(visits, moment, INTERVAL '1' MINUTE) GROUP BY window_start, window_end
"""


def lines(*times):
    return "".join(json.dumps({"at": at}) + "\n" for at in times)


def append(path, text):
    with path.open("a") as file:
        file.write(text)


class Job:
    def __init__(self, folder, capsys):
        self.folder = folder
        self.capsys = capsys
        self.log = folder / "visits.jsonl"
        self.write()

    def write(self, step="", path=None):
        self.file = self.folder / "job.py"
        self.file.write_text(JOB.format(path=str(path or self.log), step=step))

    def write_query(self, follow):
        pytest.importorskip("duckdb")
        self.file = self.folder / "job.sql"
        self.file.write_text(QUERY.format(path=self.log, follow=follow))

    def run(self, *options, exit_code=0):
        """Return the counts of the windows that the run has closed."""
        state = str(self.folder / "state")
        code = run(["local", str(self.file), "--bounded", "--state", state, "--timeout", "100", *options])
        out, err = self.capsys.readouterr()
        self.printed = out + err
        assert code == exit_code, self.printed
        return [json.loads(line)["value"] for line in out.splitlines() if line.startswith("{")]


@pytest.fixture
def job(tmp_path, capsys):
    return Job(tmp_path, capsys)


@pytest.mark.parametrize("is_sql", [False, True])
def test_the_next_run_completes_the_last_window(job, is_sql):
    if is_sql:
        job.write_query(follow=True)
    append(job.log, lines(1, 2, 61) + '{"at": 6')
    assert job.run() == [2]
    assert ("next run: the last rows in" if is_sql else "next run: 1 window.") in job.printed
    assert job.run() == []
    append(job.log, "2}\n" + lines(63, 121))
    assert job.run() == [3]
    assert "after the input had ended" not in job.printed
    assert job.run("-c", "topology.event.keep.open=false") == [1]
    assert "for the next run" not in job.printed


def test_logs_may_be_rotated_between_two_runs(job):
    append(job.log, lines(1, 2))
    assert job.run() == []
    append(job.log, lines(3))
    job.log.with_suffix(".jsonl.2.gz").write_bytes(gzip.compress(job.log.read_bytes()))
    job.log.unlink()
    job.log.with_suffix(".jsonl.1").write_text(lines(4, 5))
    append(job.log, lines(6, 61))
    assert job.run() == [6]
    assert "lost" not in job.printed


def test_a_log_that_is_rotated_during_a_run_is_read_by_the_next(job, monkeypatch):
    def rotate_and_open(source, partition, position):
        job.log.rename(job.log.with_suffix(".jsonl.1"))
        append(job.log, lines(4, 61))
        monkeypatch.undo()
        return source.open(partition, position)

    append(job.log, lines(1, 2))
    assert job.run() == []
    append(job.log, lines(3))
    monkeypatch.setattr(FileSource, "open", rotate_and_open)
    assert job.run() == []
    assert "was moved or removed during this run" in job.printed
    assert job.run() == [4]


def test_a_bad_row_fails_only_the_run_that_reads_it(job):
    append(job.log, lines(1) + "garbage\n")
    assert job.run(exit_code=1) == []
    append(job.log, lines(61))
    assert job.run() == [1]
    assert "1 row dead-lettered" in job.printed


def test_the_code_may_change_between_two_runs(job):
    append(job.log, lines(1, 2))
    assert job.run() == []
    job.write(step=".filter(lambda visit: visit['at'] != 4)")
    append(job.log, lines(3, 4, 61))
    assert job.run() == [3]


def test_a_file_that_is_still_written_holds_back_the_others(job):
    minute = int(time.time()) // 60 * 60 + 120  # still recent, however slow this test is
    job.write(path=job.folder / "*.jsonl")
    append(job.folder / "north.jsonl", lines(minute - 3))
    append(job.folder / "south.jsonl", lines(minute - 2, minute + 1))
    assert job.run() == []
    append(job.folder / "north.jsonl", lines(minute - 1, minute + 2))
    assert job.run() == [3]


def test_sql_advises_no_lateness_for_rows_of_a_window_that_the_last_run_has_closed(job):
    job.write_query(follow=True)
    append(job.log, lines(1, 2))
    assert job.run("-c", "topology.event.keep.open=false") == [2]
    append(job.log, lines(3))
    assert job.run() == []
    assert "1 row arrived too late" in job.printed
    assert "INTERVAL" not in job.printed


def test_a_sql_table_that_is_not_followed_needs_a_choice(job):
    job.write_query(follow=False)
    append(job.log, lines(1, 2, 61))
    assert job.run(exit_code=2) == []
    assert "set follow = true" in job.printed
    assert sorted(job.run("-c", "topology.event.keep.open=false")) == [1, 2]


@pytest.mark.parametrize(
    "make_spout",
    [
        lambda: PostgresChanges("orders", url="postgresql://localhost/shop", outputs=["n"]),
        lambda: SqlSpout("SELECT n FROM orders", url="sqlite:///shop.db", growing="n", outputs=["n"]),
        lambda: KinesisSpout("orders", region="eu-west-1", outputs=["n"]),
        lambda: ScheduleSpout(every_s=60),
        lambda: GeneratedSpout(outputs=["n"]),
    ],
)
def test_a_source_that_the_next_run_could_not_continue_is_refused(make_spout):
    builder = TopologyBuilder("shop")
    builder.set_spout("orders", make_spout())
    with pytest.raises(InvalidTopology, match="'orders' cannot continue where a bounded run has ended"):
        builder.create_topology()._as_scheduled()


def test_a_single_bounded_run_shares_out_files_that_are_named_like_rotations(tmp_path):
    for number in range(4):
        (tmp_path / f"part-{number}.jsonl").write_text(lines(number))
    builder = TopologyBuilder("parts")
    builder.set_spout("rows", FileSpout(tmp_path / "*.jsonl", follow=True, outputs=["at"]), parallelism=2)
    with LocalCluster(virtual_clock=True) as cluster:
        tasks = cluster.submit(builder.create_topology().bounded()).wait_drained(30).tasks
        assert [task.emitted for task in tasks if task.component == "rows"] == [2, 2]
