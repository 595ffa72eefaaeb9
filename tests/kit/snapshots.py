"""Checks that the snapshot of a captured table holds the watermark, although its rows come in key order."""

from datetime import UTC, datetime, timedelta
from unittest.mock import patch

from kit.connectors import QUICK
from kit.queries import WRITTEN, Collect, topology_of, written
from rainband import LocalCluster, Tumbling
from rainband.streams import StreamBuilder

DAYS = 5
BEFORE_STOP = 50
VISITS = [(number, datetime(2024, 3, 1, 6, tzinfo=UTC) + timedelta(days=number % DAYS)) for number in range(500)]
"""The rows of the table `visits`, whose columns are `id` and `seen`."""


def count_in_stream(spout):
    builder = StreamBuilder("days", QUICK)
    visits = builder.source(spout, name="visits")
    days = visits.window(Tumbling(86_400), lateness_s=60).count()
    days.map(lambda day: {"visits": day.value}).write(Collect())
    return builder.create_topology()


def count_in_sql(options):
    return topology_of(f"""
        CREATE TABLE visits (id INT, seen TIMESTAMPTZ, WATERMARK FOR seen AS seen - INTERVAL 1 MINUTE)
        WITH ({options}, batch_rows = 20, batch_s = 0.1);
        SELECT count(*) FROM TUMBLE(visits, seen, INTERVAL 1 DAY) GROUP BY window_start""")


def check_interrupted_snapshot(topology, reader_class, add_visit, folder):
    """Stop the job in the middle of the snapshot, and resume it. `add_visit(id, seen)` inserts a row meanwhile."""
    read = reader_class.read
    rows_left = BEFORE_STOP

    def read_slowly(reader, limit):
        nonlocal rows_left
        records = read(reader, min(limit, 10)) if rows_left > 0 else ()
        rows_left -= len(records)
        return records

    WRITTEN.clear()
    with patch.object(reader_class, "read", read_slowly), LocalCluster() as cluster:
        running = cluster.submit(topology)
        running.wait_until(lambda statistics: rows_left <= 0 and statistics.acked > 0, 30)
        running.kill(savepoint=folder / "savepoint")
        add_visit(-1, VISITS[-1][1] + timedelta(hours=1))
        rows_left = len(VISITS) * 10
        running = cluster.submit(topology, start_from=folder / "savepoint")
        running.wait_until(lambda _: len(written()) >= DAYS - 1, 30)
        assert running.statistics().late == 0
    assert written() == [(len(VISITS) // DAYS,)] * (DAYS - 1)
