"""A snapshot comes in key order, so it holds the watermark until its end, also through a crash."""

import pytest

from kit.queries import WRITTEN, written
from kit.restless import restless
from kit.snapshots import DAYS, VISITS, count_in_stream
from rainband import LocalCluster
from rainband.sources import Reader, Source, SourceSpout
from rainband.sources.abilities import ReaderAbility

TABLE = []
SERVER = {}


class Copying(Reader, ReaderAbility):
    def __init__(self, position):
        self.position = position or 0
        self.has_copied = False

    def read(self, limit):
        rows = TABLE[self.position : min(self.position + 10, SERVER["sends_up_to"])]
        self.position += len(rows)
        self.has_copied = not rows and self.position == len(TABLE)
        self.has_unread = not self.has_copied
        return rows

    @property
    def _is_in_snapshot(self):
        return not self.has_copied


class Captured(Source):
    def open(self, partition, position):
        return Copying(position)


@pytest.mark.parametrize(("seed", "rows_left"), [(0, len(VISITS)), (1, 50)], ids=["whole", "the rest has vanished"])
def test_windows_close_only_at_the_end_of_a_snapshot(seed, rows_left):
    WRITTEN.clear()
    TABLE[:] = VISITS
    SERVER["sends_up_to"] = 50
    spout = SourceSpout(Captured(), outputs=["id", "seen"], event_time="seen")
    with restless(seed), LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(count_in_stream(spout))
        cluster.advance(3)
        cluster.kill_worker()
        cluster.advance(2 * spout.idle_s)
        assert written() == []
        del TABLE[rows_left:]
        SERVER["sends_up_to"] = rows_left
        cluster.advance(5)
        assert running.statistics().late == 0
    assert written() == [(rows_left // DAYS,)] * (DAYS - 1)
