"""What needs no server. tests/stores has the round trips through Cassandra and ClickHouse."""

from datetime import UTC, date, datetime
from decimal import Decimal
from types import SimpleNamespace

import numpy as np
import pytest

from rainband import Batch, UsageError
from rainband.connectors.clickhouse.connection import Place
from rainband.connectors.clickhouse.sink.repeats import Window, begin
from rainband.connectors.clickhouse.sink.table import Table
from rainband.connectors.column_stores import values as fits
from rainband.sinks import CassandraSink, ClickHouseSink
from rainband.sinks.table_sink import Deletions
from rainband.sql import Query

SECOND = datetime(1970, 1, 1, 0, 0, 1, tzinfo=UTC)
BYTE = fits.whole(8, signed=False)


@pytest.mark.parametrize(
    ("fit", "given", "stored", "refused"),
    [
        (BYTE, [255, 2.0, Decimal(3)], [255, 2, 3], [256, -1, 1.5, "1", None, float("inf"), object()]),
        (fits.whole(64).or_none(), [None, 2.0**62], [None, 2**62], [2.0**63]),
        (fits.SINGLE, [0.5, 0.1], [0.5, float(np.float32(0.1))], [0.1 + 0.2, 1e39, 2**24 + 1]),
        (fits.DOUBLE, [2**53], [2.0**53], [2**53 + 1, 10**400, Decimal("1e400")]),
        (fits.decimal(3, 2), [9.99], [Decimal("9.99")], [10, 0.001, Decimal("NaN")]),
        (fits.TEXT, ["é", [1]], ["é", "[1]"], ["\ud83d", 1, b""]),
        (
            fits.ticks(3),
            [SECOND, SECOND.replace(tzinfo=None), -0.001],
            [1000, 1000, -1],
            [SECOND.replace(microsecond=1)],
        ),
        (fits.ticks(9), [np.datetime64(1, "ns")], [1], ["soon"]),
        (fits.days(date(1970, 1, 1)), ["1970-01-02"], [1], [date(1969, 1, 1), SECOND, 1]),
        (fits.items(BYTE, are_unique=True), [{1}], [(1,)], [[1, 1.0], [None], "1"]),
        (fits.pairs(fits.days(), BYTE), [{"1970-01-01": 1}], [{0: 1}], [{"1970-01-01": 1, date(1970, 1, 1): 2}]),
        (fits.record(["a"], [BYTE]), [{"a": 1}, [1]], [(1,), (1,)], [{"a": 1, "b": 2}, [1, 2], {}]),
    ],
)
def test_a_value_is_unchanged_or_refused(fit, given, stored, refused):
    column = fits.Column("c", "type", fit)
    assert list(map(column.stored, given)) == stored
    for value in refused:
        with pytest.raises(ValueError, match="does not fit the type column 'c'"):
            column.all_stored([value])


def replicated(age_s=0, parts=0):
    """The answers of a server with a replicated table, which began batch 5 so many seconds and parts ago."""
    engine = "ReplicatedReplacingMergeTree"
    about = {
        "engine": engine, "engine_full": f"{engine}('/a, (b)', '{{replica}}', `v 1`, gone) ORDER BY id",
        "id": "", "sorting_key": "id", "dependencies_database": [], "dependencies_table": [],
    }  # fmt: skip
    answers = {
        "window'": {"value": "100"},
        "window_seconds'": {"value": "3600"},
        "system.parts": {"parts": parts},
        "rainband_batches": {"now": age_s * 10**6, "uptime": 0, "newest": 0, "last": [5, 0, 0]},
    }
    column = {"type": "UInt64", "default_kind": "", "is_in_partition_key": 0}
    return SimpleNamespace(
        place=Place("shop", "t"),
        client=SimpleNamespace(server_settings={}),
        table=lambda place: about,
        columns=lambda needed: dict.fromkeys(["id", "v 1", "gone"], column),
        rows=lambda query, **_: [answer for part, answer in answers.items() if part in query],
    )


@pytest.mark.parametrize(("age_s", "parts", "may_be_twice"), [(3599, 100, False), (3600, 0, True), (1, 101, True)])
def test_a_replicated_table_forgets_tokens_by_time_and_by_number(age_s, parts, may_be_twice):
    server = replicated(age_s, parts)
    window = Window(server, server.table(None), is_versioned=False)
    assert window.flaws == []
    batch = Batch("w-5")
    batch.previous = "w-3"  # another replica may have its note
    assert begin(batch, window, {}, pytest.fail) == (0, 0, may_be_twice, False)
    assert begin(Batch("w-4"), window, {}, pytest.fail) is None


def test_the_columns_of_a_replicated_engine_follow_its_path():
    table = Table(replicated(), ["id"], Deletions({"op": "delete"}, {}), [])
    assert (table.version, table.deleted) == ("v 1", "gone")
    assert table.trial_engine == "ReplacingMergeTree(`v 1`, gone) ORDER BY id"


@pytest.mark.parametrize("kind", [CassandraSink, ClickHouseSink])
def test_mistakes_are_refused_before_the_start(kind):
    name = kind.__name__.removesuffix("Sink").lower()
    with pytest.raises(UsageError, match="cannot parse its URL"):
        kind("t", key=["id"], url="postgresql://host")
    with pytest.raises(UsageError, match="delete_if"):
        kind("t", key=["id"], url=f"{name}://host", delete_if={"id": 1})
    with pytest.raises(UsageError, match="cache_s"):
        Query(f"CREATE TABLE t (id INT PRIMARY KEY) WITH (connector = '{name}', secret = 's'); SELECT * FROM t")
