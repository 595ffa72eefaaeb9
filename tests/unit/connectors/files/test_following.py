"""Followed files grow and are rotated, while the spout runs or while it is down. Each line counts once."""

import gc
import gzip
import io
import os
import shutil
import warnings
import zlib
from random import Random

import psutil
import pyarrow.parquet
import pytest

from kit.reading import Keep, keeping, kept
from rainband import LocalCluster, complete_topology
from rainband.connectors.files.source.decompression import HEAD, Content
from rainband.connectors.files.source.source import FileReader
from rainband.connectors.files.source.tracking import Position
from rainband.formats import Raw
from rainband.sources import FileSpout

SELDOM = {"topology.checkpoint.interval.secs": 5}


class Log:
    def __init__(self, folder):
        folder.mkdir()
        self.path, self.lines, self.rotations = folder / "app.log", [], 0

    def write(self, count=3):
        new = [f"line {len(self.lines) + n}" for n in range(count)]
        with self.path.open("a") as file:
            file.writelines(f"{line}\n" for line in new)
        self.lines += [(line,) for line in new]
        self.date(self.path)

    def date(self, path):
        os.utime(path, (0, len(self.lines)))

    def rotate(self, how):
        self.rotations += 1
        old = self.path.with_name(f"app.log.{self.rotations}{'.gz' * (how == 'compress')}")
        if how == "rename":
            self.path.rename(old)
        else:
            old.write_bytes((gzip.compress if how == "compress" else bytes)(self.path.read_bytes()))
            self.date(old)
            if how == "compress":
                self.path.unlink()
        self.path.write_text("")
        self.date(self.path)


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster


def test_the_files_of_a_killed_worker_are_closed_without_a_warning(tmp_path):
    log = Log(tmp_path / "logs")
    log.write()
    with warnings.catch_warnings(record=True, action="always", category=ResourceWarning) as caught:
        with LocalCluster(virtual_clock=True) as cluster:
            cluster.submit(keeping(FileSpout(log.path, follow=True)))
            cluster.advance(3)
            assert str(log.path) in [file.path for file in psutil.Process().open_files()]
            cluster.kill_worker()
        del cluster
        gc.collect()
    assert [warning for warning in caught if str(log.path) in str(warning.message)] == []
    assert str(log.path) not in [file.path for file in psutil.Process().open_files()]


def test_half_a_line_waits_and_new_files_are_found(cluster, tmp_path):
    running = cluster.submit(keeping(FileSpout(tmp_path / "*.csv", outputs=["a", "b"], follow=True)))
    for name, piece, rows in [("x", "a,", 0), ("x", 'b\n1,"t\n', 0), ("x", 'wo"\n3,', 1), ("y", "b;a\n6;5\n", 2)]:
        with (tmp_path / f"{name}.csv").open("a") as file:
            file.write(piece)
        cluster.advance(1)
        assert kept(running) == [("1", "t\nwo"), ("5", "6")][:rows]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_each_line_counts_once_through_rotations_and_restarts(cluster, tmp_path, seed):
    random, log = Random(seed), Log(tmp_path / "logs")
    log.write()
    spout = FileSpout(log.path if seed % 2 else log.path.parent, follow=True)
    running = cluster.submit(keeping(spout))
    for _ in range(6):
        cluster.advance(1)
        assert running.errors() == ()
        if is_down := random.random() < 0.4:
            running.kill(wait_s=0, savepoint=tmp_path / "saved")
        for _ in range(random.randrange(3)):
            log.write(random.choice([0, 1, 9]))
            log.rotate(random.choice(["rename", "copy", "compress"]))
        log.write(random.choice([0, 2, 30]))
        if is_down:
            running = cluster.submit(keeping(spout, random.randint(1, 3)), start_from=tmp_path / "saved")
    cluster.advance(2)
    assert sorted(kept(running)) == sorted(log.lines)


def point(link, target):
    link.unlink(missing_ok=True)
    link.symlink_to(target)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_each_line_behind_a_link_counts_once_as_its_target_rotates_changes_and_returns(cluster, tmp_path, seed):
    random, log = Random(seed), Log(tmp_path / "a")
    for folder in "b", "c", "links":
        (tmp_path / folder).mkdir()
    is_folder_link = seed % 2
    link = tmp_path / "links" / ("current" if is_folder_link else "web-3f.log")

    def switch(folder):
        log.path = tmp_path / folder / "app.log"
        log.write(random.choice([0, 2]))
        point(link, log.path.parent if is_folder_link else f"../{folder}/app.log")

    switch("a")
    spout = FileSpout(link / "app.log" if is_folder_link else link.parent / "*.log", follow=True)
    running = cluster.submit(keeping(spout))
    for _ in range(8):
        cluster.advance(2)
        assert running.errors() == ()
        if is_down := random.random() < 0.4:
            running.kill(wait_s=0, savepoint=tmp_path / "saved")
        log.write(random.choice([0, 2]))
        switch(random.choice("abc"))
        for _ in range(random.randrange(4)):
            log.write(random.choice([0, 1, 9]))
            log.rotate(random.choice(["rename", "copy", "compress"]))
        log.write(random.choice([0, 2, 30]))
        if is_down:
            running = cluster.submit(keeping(spout, random.randint(1, 3)), start_from=tmp_path / "saved")
    cluster.advance(2)
    assert sorted(kept(running)) == sorted(log.lines)


@pytest.mark.parametrize("folder", [".", "days"])
def test_a_link_to_the_newest_rotated_name_reads_each_file_once(cluster, tmp_path, folder):
    (tmp_path / folder).mkdir(exist_ok=True)
    running = cluster.submit(keeping(FileSpout(tmp_path / "app.log", follow=True)))
    for days in [1], [2, 3]:
        for day in days:
            (target := tmp_path / folder / f"app.log.{day}").write_text(f"day {day}\n")
            os.utime(target, (0, day))
            point(tmp_path / "app.log", target)
        cluster.advance(2)
    assert kept(running) == [("day 1",), ("day 2",), ("day 3",)]


@pytest.mark.slow
def test_a_target_is_left_after_its_link_is_removed_but_not_after_it_changes(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr("rainband.connectors.files.source.links.LINGER_S", 4)
    removed, changed, link = Log(tmp_path / "a"), Log(tmp_path / "b"), tmp_path / "removed.log"
    removed.write()
    changed.path.write_text("first\n")
    point(link, removed.path)
    point(tmp_path / "changed.log", changed.path)
    running = cluster.submit(keeping(FileSpout(tmp_path / "*.log", follow=True)))
    cluster.advance(2)
    removed.rotate("rename")
    removed.write()
    cluster.advance(2)
    link.unlink()
    point(tmp_path / "changed.log", "not-yet.txt")
    cluster.advance(2)
    removed.write()
    cluster.advance(4)
    for log, line in (removed, "unwanted"), (changed, "last"):
        with log.path.open("a") as file:
            print(line, file=file)
    cluster.advance(2)
    assert sorted(kept(running)) == sorted([*removed.lines, ("first",), ("last",)])
    assert running.errors() == ()
    assert str(removed.path) not in [file.path for file in psutil.Process().open_files()]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["app.log.{}", "app-{}.log"])
def test_a_link_that_keeps_moving_leaves_its_oldest_targets(cluster, tmp_path, monkeypatch, name):
    monkeypatch.setattr("rainband.connectors.files.source.links.EARLIER_FILES_MAX", 2)
    (tmp_path / "days").mkdir()
    running = cluster.submit(keeping(FileSpout(tmp_path / "app.log", follow=True)))
    for day in range(1, 7):
        (target := tmp_path / "days" / name.format(day)).write_text(f"day {day}\n")
        os.utime(target, (0, day))
        point(tmp_path / "app.log", target)
        cluster.advance(2)
    cluster.advance(2)
    assert kept(running) == [(f"day {day}",) for day in range(1, 7)]
    assert running.errors() == ()
    assert sum(file.path.startswith(str(target.parent)) for file in psutil.Process().open_files()) == 3


def test_a_link_that_moves_to_a_longer_copy_continues_there(cluster, tmp_path):
    running = cluster.submit(keeping(FileSpout(tmp_path / "latest.log", follow=True)))
    for name, text in ("monday.log", "a\n"), ("tuesday.log", "a\nb\n"):
        (tmp_path / name).write_text(text)
        point(tmp_path / "latest.log", name)
        cluster.advance(2)
    assert kept(running) == [("a",), ("b",)]


@pytest.mark.parametrize("follow", [True, False])
def test_a_file_that_was_overwritten_meanwhile_is_a_gap_only_if_followed(cluster, tmp_path, follow):
    (path := tmp_path / "a.log").write_text("old\n")
    topology = keeping(FileSpout(path, follow=follow, rereads=not follow), holds_at_gaps=True)
    running = cluster.submit(topology)
    cluster.advance(1)
    running.kill(wait_s=0, savepoint=tmp_path / "saved")
    path.write_text("all new\n")
    running = cluster.submit(topology, start_from=tmp_path / "saved")
    cluster.advance(2)
    assert bool(running.failure()) == follow  # a log may have grown meanwhile, whereas an export is replaced whole
    running.activate(accept_gaps=True)
    cluster.advance(2)
    assert kept(running) == [("old",), ("all new",)]
    assert any("a.log was replaced or truncated" in text for text in told(running)) == follow
    assert running.statistics().components["rows"].counters.get("gaps", 0) == (2 if follow else 0)  # it was found again


def append(path, data):
    with path.open("ab") as file:
        file.write(data)


def told(running):
    return [error.error for error in running.errors()]


@pytest.mark.slow
@pytest.mark.parametrize("rows", ["", "1,2\n"])
def test_a_last_row_without_a_line_break_is_reported_and_settle_s_releases_it(cluster, tmp_path, rows):
    (tmp_path / "a.csv").write_text(f"a,b\n{rows}3,4")
    (tmp_path / "empty.csv").write_text("a,b\n")
    running = cluster.submit(keeping(FileSpout(tmp_path / "*.csv", follow=True), config=SELDOM))
    cluster.advance(5)
    assert told(running) == []
    cluster.advance(60)
    [notice] = told(running)
    assert ("a.csv is held back" in notice, "settle_s=" in notice, ("3", "4") in kept(running)) == (True, True, False)
    running.kill(wait_s=0, savepoint=tmp_path / "saved")
    spout = FileSpout(tmp_path / "*.csv", follow=True, settle_s=2)
    running = cluster.submit(keeping(spout), start_from=tmp_path / "saved")
    cluster.advance(4)
    assert (kept(running), told(running)) == ([("1", "2")] * bool(rows) + [("3", "4")], [])


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("rest", ["", "teen"])
def test_a_file_that_grows_after_it_has_settled_gives_no_row_for_the_rest_of_a_line(cluster, tmp_path, rest, restarts):
    (path := tmp_path / "a.log").write_text("one\nsix")
    topology = keeping(FileSpout(path, follow=True, settle_s=1))
    running = cluster.submit(topology)
    cluster.advance(3)
    if restarts:
        running.kill(wait_s=0, savepoint=tmp_path / "saved")
        running = cluster.submit(topology, start_from=tmp_path / "saved")
    append(path, f"{rest}\r\nten\n".encode())
    cluster.advance(2)
    assert kept(running) == [("one",), ("six",), ("ten",)]
    assert [letter.values["raw"] for letter in running.dead_letters().letters] == [rest] * bool(rest)


def test_a_json_object_needs_no_line_break(cluster, tmp_path):
    running = cluster.submit(keeping(FileSpout(tmp_path, outputs=["n"], follow=True)))
    for piece, count in [(b'{"n": 1}', 1), (b'\n{"n": 2, "m": {}', 1), (b"}", 2), (b'\n{"n": 3}\n', 3)]:
        append(tmp_path / "a.jsonl", piece)
        cluster.advance(1)
        assert (kept(running), told(running)) == ([(1,), (2,), (3,)][:count], [])


@pytest.mark.slow
@pytest.mark.parametrize("count", [3, 3000])
def test_the_hole_in_a_truncated_log_is_no_text(cluster, tmp_path, count):
    (logs := tmp_path / "logs").mkdir()
    topology, lines = keeping(FileSpout(logs / "app.log", follow=True)), []
    running = cluster.submit(topology)
    with (logs / "app.log").open("w", buffering=1) as log:
        for rotation in range(1, 5):
            for _ in range(2):
                print(*(new := [f"line {len(lines) + n}" for n in range(count)]), sep="\n", file=log)
                lines += new
                cluster.advance(1)
                running.kill(wait_s=0, savepoint=tmp_path / "saved")
                running = cluster.submit(topology, start_from=tmp_path / "saved")
            shutil.copy(log.name, logs / f"app.log.{rotation}")
            os.truncate(log.name, 0)
    cluster.advance(2)
    assert (sorted(kept(running)), told(running)) == (sorted(zip(lines)), [])


@pytest.mark.parametrize("hole", [0, 100, 100_000])
def test_a_position_that_knows_a_file_by_its_first_4096_bytes_still_finds_it(hole):
    data = bytes(hole) + b"line\n" * 2000
    position = Position(head_size=4096, head_check=zlib.crc32(data[:4096]))
    assert position.fits(Content(io.BytesIO(data), "a.log", True).read(HEAD))


@pytest.mark.slow
def test_a_whole_file_is_emitted_again_if_it_grows_unless_settle_s_has_waited_for_that(cluster, tmp_path):
    for settle_s, sizes in [(None, [9000, 18_000]), (6, [18_000])]:
        path = tmp_path / f"{settle_s}.bin"
        running = cluster.submit(keeping(FileSpout(path, format=Raw(), follow=True, settle_s=settle_s)))
        for piece, pause_s in [(b"a" * 9000, 4), (b"b" * 9000, 8)]:
            append(path, piece)
            cluster.advance(pause_s)
        path.touch()
        cluster.advance(8)
        assert [len(value) for (value,) in kept(running)] == sizes
        assert ["is emitted again" in text for text in told(running)] == [True] * (len(sizes) - 1)
        running.kill(wait_s=0)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["a.parquet", "a.jsonl.gz"])
@pytest.mark.parametrize("completes", [True, False])
def test_a_copy_that_pauses_is_damaged_only_after_a_minute(cluster, tmp_path, name, completes):
    rows = [{"n": n} for n in range(300)]
    pyarrow.parquet.write_table(pyarrow.Table.from_pylist(rows), table := io.BytesIO())
    text = "".join(f'{{"n": {row["n"]}}}\n' for row in rows)
    data = gzip.compress(text.encode()) if name.endswith("gz") else table.getvalue()
    running = cluster.submit(keeping(FileSpout(tmp_path, outputs=["n"], follow=True), config=SELDOM))
    append(tmp_path / name, data[:400])
    cluster.advance(10)
    append(tmp_path / name, data[400:] * completes)
    cluster.advance(10 if completes else 60)
    assert (kept(running) == list(zip(range(300))), running.statistics().dead_letters) == (completes, not completes)


@pytest.mark.parametrize("suffix", ["._COPYING_", ".part", ".tmp"])
def test_a_file_with_the_name_of_an_upload_waits_for_its_real_name(cluster, tmp_path, suffix):
    (upload := tmp_path / f"a.log{suffix}").write_text("one\n")
    running = cluster.submit(keeping(FileSpout(tmp_path, outputs=["line"], follow=True)))
    cluster.advance(1)
    assert (kept(running), len(FileSpout(tmp_path / f"*{suffix}").sample(5))) == ([], 1)
    upload.rename(tmp_path / "a.log")
    cluster.advance(1)
    assert kept(running) == [("one",)]


def test_a_file_that_grows_while_it_is_read_once_is_reported(tmp_path):
    class Grow(Keep):
        def execute(self, tup):
            if tup[0] == "0":
                append(tmp_path / "a.log", b"half a li")

    (tmp_path / "a.log").write_text("".join(f"{n}\n" for n in range(3000)))
    done = complete_topology(keeping(FileSpout(tmp_path / "a.log"), bolt=Grow()))
    assert ["a.log was still being written" in error.error for error in done.errors()] == [True]


def test_the_lag_omits_what_was_read_before_a_restart(cluster, tmp_path, monkeypatch):
    log = Log(tmp_path / "logs")
    log.write(3000)
    topology = keeping(FileSpout(log.path, follow=True))
    cluster.submit(topology).wait_until(lambda now: now.acked == 3000, 60)
    lags = []
    read = FileReader.read
    monkeypatch.setattr(FileReader, "read", lambda reader, limit: lags.append(reader.lag()) or read(reader, limit))
    running = cluster.submit(topology, replace=True, active=False)
    log.write(1)
    running.activate()
    running.wait_until(lambda now: now.acked == 1, 60)
    assert max(lags) == 1
