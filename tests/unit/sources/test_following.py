"""Followed files grow and are rotated, while the spout runs or while it is down. Each line counts once."""

import gzip
import os
from random import Random

import pytest

from kit.reading import keeping, kept
from rainband import LocalCluster
from rainband.sources import FileSpout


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


def test_half_a_line_waits_and_new_files_are_found(cluster, tmp_path):
    running = cluster.submit(keeping(FileSpout(tmp_path / "*.csv", outputs=["a", "b"], follow=True)))
    for name, piece, rows in [("x", "a,", 0), ("x", 'b\n1,"t\n', 0), ("x", 'wo"\n3,', 1), ("y", "b;a\n6;5\n", 2)]:
        with (tmp_path / f"{name}.csv").open("a") as file:
            file.write(piece)
        cluster.advance(1)
        assert kept(running) == [("1", "t\nwo"), ("5", "6")][:rows]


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


@pytest.mark.parametrize("follow", [True, False])
def test_a_file_that_was_overwritten_meanwhile_is_a_gap(cluster, tmp_path, follow):
    (path := tmp_path / "a.log").write_text("old\n")
    topology = keeping(FileSpout(path, follow=follow))
    running = cluster.submit(topology)
    cluster.advance(1)
    running.kill(wait_s=0, savepoint=tmp_path / "saved")
    path.write_text("all new\n")
    running = cluster.submit(topology, start_from=tmp_path / "saved")
    cluster.advance(2)
    assert kept(running) == [("old",), ("all new",)]
    assert "a.log was replaced or truncated" in running.errors()[0].error
    assert running.statistics().components["rows"].counters["gaps"] == 1
