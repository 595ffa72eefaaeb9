"""A watermark on a column `AS now()` follows the wall clock, and that column never goes back."""

import pytest

from kit.connectors import until
from rainband import LocalCluster, Sink
from rainband.sql import Query
from rainband.worker.wiring import Wiring

WRITTEN = []
QUERY = """
CREATE TABLE clicks (n INT, arrived {column}, copied AS arrived, WATERMARK FOR arrived AS {watermark})
WITH (connector = 'file', path = '{folder}/*.jsonl', follow = true, idle_s = 3600);
SELECT list([n, epoch_us(arrived), epoch_us(copied)]) AS rows
FROM TUMBLE(clicks, arrived, INTERVAL 200 MILLISECONDS) GROUP BY window_end
"""


class Note(Sink):
    def write(self, tups, batch):
        WRITTEN.extend(row for tup in tups for row in tup["rows"])


@pytest.mark.parametrize(
    ("column", "watermark"),
    [("AS now()", "arrived"), ("AS current_timestamp::TIMESTAMP", "arrived - INTERVAL 300 MILLISECONDS")],
)
def test_windows_close_beside_a_quiet_file_although_the_clock_is_set_back(tmp_path, monkeypatch, column, watermark):
    set_back_s, plain_init = 0, Wiring.__init__

    def init(wiring, *arguments, **options):
        plain_init(wiring, *arguments, **options)
        wall = wiring.wall
        wiring.wall = lambda: wall() - set_back_s

    monkeypatch.setattr(Wiring, "__init__", init)
    WRITTEN.clear()
    (tmp_path / "quiet.jsonl").write_text('{"n": 0}\n')
    (tmp_path / "busy.jsonl").write_text('{"n": 1}\n')
    query = Query(QUERY.format(column=column, watermark=watermark, folder=tmp_path))
    with LocalCluster() as cluster:
        running = cluster.submit(query.topology(show=Note()))
        until(lambda: len(WRITTEN) == 2)
        set_back_s = 2
        with open(tmp_path / "busy.jsonl", "a") as file:
            file.write('{"n": 2}\n')
        until(lambda: len(WRITTEN) == 3)
        assert running.statistics().late == 0
    times = {n: arrived for n, arrived, _ in WRITTEN}
    assert times[2] > max(times[0], times[1])
    assert all(arrived == copied for _, arrived, copied in WRITTEN)


def test_rows_that_wait_for_their_batch_hold_no_window_open(tmp_path):
    """They get their time with that batch, which is due only when it is full."""
    WRITTEN.clear()
    path = tmp_path / "clicks.jsonl"
    path.write_text('{"n": 0}\n{"n": 1}\n{"n": 2}\n')
    text = QUERY.format(column="AS now()", watermark="arrived", folder=tmp_path)
    query = Query(text.replace("idle_s = 3600", "idle_s = 3600, batch_s = 1e9, batch_rows = 2"))
    with LocalCluster() as cluster:
        running = cluster.submit(query.topology(show=Note()))
        until(lambda: len(WRITTEN) == 2)
        with open(path, "a") as file:
            file.write('{"n": 3}\n')
        until(lambda: len(WRITTEN) == 4)
        assert running.statistics().late == 0
