"""An export that is written anew never counts twice, only new rows are read, and rotations survive a stop."""

import gzip
import os
import random
import shutil

import pyarrow as pa
import pyarrow.parquet
import pytest

from kit.reading import keeping, kept
from rainband import LocalCluster, TopologyContext
from rainband.connectors.files.source.exports import counts_repeats, extend_sample, find_overlap
from rainband.formats import JoinedLines
from rainband.sinks import FileSink, SqlSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        yield cluster


@pytest.fixture
def log(tmp_path):
    (tmp_path / "logs").mkdir()
    return tmp_path / "logs" / "app.log"


def append(path, *numbers):
    """Its time of change is the last number."""
    with path.open("a") as file:
        file.writelines(f"line {number}\n" for number in numbers)
    os.utime(path, (0, numbers[-1]))


def numbers_in(running):
    return [int(line.split()[1]) for (line,) in kept(running)]


def is_refused(running):
    return any("was written anew" in record.error and "rereads" in record.error for record in running.errors())


def truncate(path, wait, numbers):
    path.write_text("")
    wait()
    append(path, *numbers)


def remove(path, wait, numbers):
    path.unlink()
    wait()
    append(path, *numbers)


def replace(path, wait, numbers):
    append(path.with_name("new"), *numbers)
    path.with_name("new").rename(path)


def keep_backup(path, wait, numbers):
    path.rename(path.with_name(f"{path.name}.old"))
    append(path, *numbers)


@pytest.mark.parametrize("rewrite", [truncate, remove, replace, keep_backup])
def test_a_rewritten_file_waits_until_it_is_restored(cluster, log, rewrite):
    append(log, 1, 2, 3)
    running = cluster.submit(keeping(FileSpout(log, follow=True)))
    cluster.advance(1)
    rewrite(log, lambda: cluster.advance(1), [4, 1, 2, 3])
    cluster.advance(2)
    assert (numbers_in(running), is_refused(running)) == ([1, 2, 3], True)
    replace(log, None, [1, 2, 3, 4])
    cluster.advance(4)
    assert numbers_in(running) == [1, 2, 3, 4]


@pytest.mark.parametrize("rewrite", [truncate, remove, replace])
@pytest.mark.parametrize("numbers", [[1, 2, 3, 4], [4]], ids=["longer", "only new"])
def test_a_rewritten_file_adds_its_new_rows(cluster, log, rewrite, numbers):
    append(log, 1, 2, 3)
    running = cluster.submit(keeping(FileSpout(log, follow=True)))
    cluster.advance(1)
    rewrite(log, lambda: cluster.advance(1), numbers)
    cluster.advance(2)
    assert (numbers_in(running), is_refused(running)) == ([1, 2, 3, 4], False)


def test_rereads_reads_it_again(cluster, log):
    append(log, 1, 2)
    running = cluster.submit(keeping(FileSpout(log, follow=True, rereads=True)))
    cluster.advance(1)
    replace(log, None, [3, 1, 2])
    cluster.advance(1)
    assert numbers_in(running) == [1, 2, 3, 1, 2]


def save_export(path, ids):
    if path.suffix == ".parquet":
        pyarrow.parquet.write_table(pa.table({"id": ids}), path)
    else:
        path.write_text("".join(f"{line}\n" for line in ["id", *ids]))
    os.utime(path, (0, len(ids)))


@pytest.mark.parametrize(
    ("name", "changed", "follow"),
    [("a.csv", 0, True), ("a.csv", 0, False), ("a.csv", -1, True), ("a.csv", -1, False), ("a.parquet", 0, True)],
)
def test_an_export_that_changed_during_a_stop_is_refused_after_each_start(cluster, tmp_path, name, changed, follow):
    path = tmp_path / name
    ids = [f"{number:0100}" for number in range(100)]  # which is more than a file's head
    save_export(path, ids)
    topology = keeping(FileSpout(path, follow=follow))
    running = cluster.submit(topology)
    cluster.advance(1)
    ids[changed] = "corrected"
    for _ in range(2):
        running.kill(wait_s=0, savepoint=tmp_path / "saved")
        save_export(path, [*ids, "new"])
        running = cluster.submit(topology, start_from=tmp_path / "saved")
        cluster.advance(2)
        assert (len(kept(running)), is_refused(running)) == (100, True)


@pytest.mark.parametrize("rewrite", [truncate, remove, replace, keep_backup])
@pytest.mark.parametrize(("rereads", "numbers"), [(False, [1, 2]), (True, [1, 2, 3])])
def test_any_replaced_file_that_is_not_followed_needs_rereads(cluster, log, tmp_path, rewrite, rereads, numbers):
    append(log, 1, 2)
    topology = keeping(FileSpout(log, rereads=rereads))
    running = cluster.submit(topology)
    cluster.advance(1)
    running.kill(wait_s=0, savepoint=tmp_path / "saved")
    rewrite(log, lambda: None, [3])
    running = cluster.submit(topology, start_from=tmp_path / "saved")
    cluster.advance(2)
    assert (numbers_in(running), is_refused(running)) == (numbers, not rereads)
    assert not any("is lost" in record.error for record in running.errors())


def repeats(old, new):
    sample = b""
    for start in range(0, len(old), 30):
        sample = extend_sample(sample, JoinedLines(b"".join([b"%d\n" % row for row in old[start : start + 30]])))
    overlap = find_overlap(sample, [[b"%d" % row for row in new]])
    return overlap.has_run or overlap.has_all


def test_an_export_is_recognized_wherever_it_changed():
    for size in 2, 3, 9, 17, 70:
        old = list(range(size))
        for at in old:
            assert repeats(old, [*old[:at], -1, *old[at + 1 :]])
            assert repeats(old, [*old[:at], -1, *old[at:]])
            assert repeats(old, [*old[:at], *old[at + 1 :]])
        assert repeats(old, old[::-1])
        assert repeats(old, range(size // 2, 2 * size))
        assert not repeats(old, range(size, 2 * size))


@pytest.mark.parametrize("values", [2, 20, 200])
def test_rows_that_are_equal_by_chance_make_no_export(values):
    dice = random.Random(values)
    assert not any(repeats(*[dice.choices(range(values), k=200) for _ in range(2)]) for _ in range(30))


def test_only_state_and_sinks_without_a_key_count_a_row_twice():
    builder = StreamBuilder("shop")
    names = ["counted", "copied", "upserted", "table", "joined"]
    counted, copied, upserted, table, joined = [
        builder.source(FileSpout(f"{name}.csv", outputs=["id"], follow=True), name=name) for name in names
    ]
    counted.key_by("id").count()
    copied.write(FileSink("out"))
    upserted.write(SqlSink("rows", url="sqlite:///shop.db", key=["id"]))
    joined.key_by("id").latest_join(table.key_by("id"))
    plan = builder.create_topology().plan
    tasks = [TopologyContext(plan, plan.tasks[name].start) for name in names]
    assert [task.component for task in tasks if counts_repeats(task)] == ["counted", "copied", "joined"]


@pytest.mark.parametrize("old_name", ["app.log.1", "../app.log.1", "app.2026-03-04.log"])
def test_a_rotation_that_overwrites_the_one_before_is_quiet(cluster, log, old_name):
    append(log, 1)
    running = cluster.submit(keeping(FileSpout(log, follow=True)))
    for number in 2, 3:
        cluster.advance(1)
        log.rename(log.parent / old_name)
        append(log, number)
    cluster.advance(2)
    assert (numbers_in(running), running.errors()) == ([1, 2, 3], ())


def follow_through_a_stop(cluster, log, meanwhile, path=None):
    """The log has the lines 10 and 11 before the stop. Returns the numbers of all lines that were read."""
    topology, saved = keeping(FileSpout(path or log, follow=True)), log.parents[1] / "saved"
    append(log, 10, 11)
    running = cluster.submit(topology)
    cluster.advance(1)
    for change in meanwhile, lambda: None:
        running.kill(wait_s=0, savepoint=saved)
        change()
        running = cluster.submit(topology, start_from=saved)
        cluster.advance(2)
        assert running.errors() == ()
    return numbers_in(running)


@pytest.mark.parametrize(
    ("name", "is_linked"),
    [
        ("app.2026-03-04_10-0{}-00_123456.log", False),
        pytest.param("app-2026-03-04T10-0{}-00.000.log.gz", False, marks=pytest.mark.slow),
        pytest.param("app_2026030{}.log", True, marks=pytest.mark.slow),
    ],
)
def test_dated_rotations_during_a_stop_are_read_in_order(cluster, log, tmp_path, name, is_linked):
    def rotate(turn):
        old = log.with_name(name.format(turn))
        if old.suffix == ".gz":
            old.write_bytes(gzip.compress(log.read_bytes()))
            shutil.copystat(log, old)
            log.unlink()
        else:
            log.rename(old)

    def meanwhile():
        for turn in 2, 3, 4:
            append(log, 10 + turn)
            rotate(turn)
        append(log, 15)

    append(log, 1)
    rotate(1)
    (link := tmp_path / "current").symlink_to(log)
    assert follow_through_a_stop(cluster, log, meanwhile, link if is_linked else log) == [10, 11, 12, 13, 14, 15]


def test_dated_files_are_not_read_unless_the_log_has_moved_to_one(cluster, log):
    def meanwhile():
        append(log.with_name("app-2026-03-04.log"), 99)
        append(log, 12)

    assert follow_through_a_stop(cluster, log, meanwhile) == [10, 11, 12]


@pytest.mark.slow
def test_backups_and_half_compressed_rotations_repeat_no_line(cluster, log):
    def meanwhile():
        shutil.copy(log, log.with_name("app-2026-03-01.log"))
        log.rename(log.with_name("app-2026-03-02.log"))
        append(log, 12)
        log.with_name("app-2026-03-03.log.gz").write_bytes(gzip.compress(log.read_bytes()))
        log.rename(log.with_name("app-2026-03-03.log"))
        append(log, 13, 14)
        shutil.copy(log, log.with_name("app-2026-03-04.log"))

    assert follow_through_a_stop(cluster, log, meanwhile) == [10, 11, 12, 13, 14]
