"""A dead letter that is too late for a query stays a dead letter."""

from dataclasses import dataclass
from datetime import datetime

import pytest

from kit.queries import Collect, append, cluster_to_kill_in, moment, table, topology_of, written
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder

COLUMNS = "id BIGINT, v TEXT, tags TEXT[], t TIMESTAMPTZ"
CAST, CORRECTED = "v::INT > 0", "rtrim(v, '!')::INT > 0"
TUMBLE = "SELECT sum(id) FROM TUMBLE(a, t, '10 s') WHERE {} GROUP BY window_end"
SESSION = "SELECT sum(id) FROM SESSION((SELECT id, t FROM a WHERE {}), t, '5 s') GROUP BY window_start"


def row(second, value="1"):
    return {"id": second, "v": value, "tags": ["x", "y"], "t": moment(second)}


ROWS = [row(1), row(2, "10!"), row(41), row(42, "100!"), row(44)]


@pytest.fixture
def cluster():
    with cluster_to_kill_in() as cluster:
        yield cluster


def replay_twice(cluster, running):
    """Returns what each replay reports, and the ids of the rows that stay."""
    counts = []
    for _ in range(2):
        done = running.replay_dead_letters()
        counts.append((done.replayed, done.left, done.late))
        cluster.advance(2)
    assert running.statistics().late == 0
    return counts, [letter.values["id"] for letter in running.dead_letters().letters]


@pytest.mark.parametrize(
    ("query", "workers", "totals"),
    [
        (TUMBLE, 1, [1, 127]),
        (TUMBLE, 2, [1, 127]),
        (TUMBLE.replace(" WHERE", ", UNNEST(tags) u(tag) WHERE") + ", tag", 1, [1, 1, 127, 127]),
        ("SELECT sum(id) FROM HOP(a, t, '10 s', '20 s') WHERE {} GROUP BY window_end", 1, [1, 1, 127, 127]),
        (SESSION, 1, [1, 127]),
    ],
    ids=["tumble", "two workers", "several results", "hop", "session"],
)
def test_only_rows_of_closed_windows_stay(tmp_path, cluster, query, workers, totals):
    source = table(tmp_path, "a", ROWS, columns=COLUMNS, follow=True)
    cluster.submit(topology_of(source + query.format(CAST), workers=workers, parallelism=workers))
    cluster.advance(3)
    corrected = topology_of(source + query.format(CORRECTED), workers=workers, parallelism=workers)
    running = cluster.submit(corrected, replace=True)
    assert replay_twice(cluster, running) == ([(1, 1, 1), (0, 1, 1)], [2])
    append(tmp_path / "a.jsonl", [row(100)])
    cluster.advance(4)
    assert sorted(total for (total,) in written()) == totals


@pytest.mark.parametrize(("query", "delay_s"), [(TUMBLE, 3), (SESSION, None)], ids=["tumble", "no watermark"])
def test_rows_stay_after_the_end_of_the_input(tmp_path, cluster, query, delay_s):
    source = table(tmp_path, "a", ROWS, columns=COLUMNS, delay_s=delay_s)
    cluster.submit(topology_of(source + query.format(CAST))).wait_drained(30)
    running = cluster.submit(topology_of(source + query.format(CORRECTED)), replace=True)
    assert replay_twice(cluster, running) == ([(0, 2, 2), (0, 2, 2)], [2, 42])


def test_a_record_that_the_source_could_not_decode_stays(tmp_path, cluster):
    rows = [row(1, 1), row(2, 1.5), row(41, 1), row(42, 1.5), row(44, 1)]
    script = table(tmp_path, "a", rows, columns=COLUMNS.replace("v TEXT", "v INT"), follow=True)
    script += "SELECT count(*) FROM TUMBLE(a, t, '10 s') WHERE v > 0 GROUP BY window_end"
    cluster.submit(topology_of(script, workers=2))
    cluster.advance(3)
    running = cluster.submit(topology_of(script.replace("v INT", "v DOUBLE"), workers=2), replace=True)
    assert replay_twice(cluster, running) == ([(1, 1, 1), (0, 1, 1)], [2])


def test_a_window_result_that_is_late_for_the_next_window_stays(tmp_path, cluster):
    script = table(tmp_path, "a", [*ROWS, row(100)], columns=COLUMNS, follow=True)
    script += """SELECT sum(id) FROM TUMBLE(
        (SELECT window_end AS t, min(id) AS id, max(v) AS v FROM TUMBLE(a, t, '1 s') GROUP BY window_end), t, '10 s'
    ) WHERE {} GROUP BY window_end"""
    cluster.submit(topology_of(script.replace("{}", CAST)))
    cluster.advance(3)
    running = cluster.submit(topology_of(script.replace("{}", CORRECTED)), replace=True)
    done = running.replay_dead_letters()
    assert (done.replayed, done.late, running.dead_letters().kept, running.statistics().late) == (0, 2, 2, 0)


def test_running_totals_take_every_replayed_row(tmp_path, cluster):
    script = table(tmp_path, "a", ROWS, columns=COLUMNS, follow=True) + "SELECT sum(id) FROM a WHERE {}"
    cluster.submit(topology_of(script.replace("{}", CAST)))
    cluster.advance(3)
    running = cluster.submit(topology_of(script.replace("{}", CORRECTED)), replace=True)
    assert replay_twice(cluster, running) == ([(2, 0, 0), (0, 0, 0)], [])
    assert (130, "insert") in written()


@dataclass
class Reading:
    id: int
    v: str
    t: datetime


def test_rows_of_a_python_spout_stay(cluster):
    def topology(value):
        builder = StreamBuilder("job")
        rows = [(each["id"], each["v"], each["t"]) for each in ROWS]
        builder.set_spout("a", IterableSpout(rows, of=Reading, event_time="t"))
        builder.sql(TUMBLE.format(value), name="sums", lateness_s=0, a=builder.stream("a", of=Reading))
        builder.set_bolt("out", Collect()).global_grouping("sums")
        return builder.create_topology()

    cluster.submit(topology(CAST)).wait_drained(30)
    running = cluster.submit(topology(CORRECTED), replace=True)
    assert replay_twice(cluster, running) == ([(0, 2, 2), (0, 2, 2)], [2, 42])
