"""The parser of `MySqlChanges`, on events that `binlogs/record.py` has recorded from real servers."""

import json
import os
import re
import struct
import tracemalloc
import zlib
from base64 import b64decode
from compression import zstd
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest

from kit import mysql_types
from rainband import UsageError
from rainband.connectors.mysql.source.binlog import (
    HEADER,
    PAYLOAD,
    QUERY,
    Commit,
    Parser,
    Statement,
    UnreadableLog,
    WantedTables,
)
from rainband.connectors.mysql.source.catalog import ColumnType
from rainband.connectors.mysql.source.gtids import MariaDbGtids, MySqlGtids
from rainband.connectors.mysql.source.statements import Kind, effects_of
from rainband.sources import MySqlChanges
from rainband.sources.capture.changes import Change
from rainband.sources.capture.rows import values_of

TYPES = {"mysql": mysql_types.MYSQL | mysql_types.VECTORS, "mariadb": mysql_types.MARIADB}
MUTATIONS = 30_000 if os.environ.get("RAINBAND_LONG") else 1500
A, B = "3e11fa47-71ca-11e1-9e33-c80aa9429562", "5e11fa47-71ca-11e1-9e33-c80aa9429562"


class Recording(WantedTables):
    def __init__(self, name):
        stored = json.loads((Path(__file__).parent / "binlogs" / f"{name}.json").read_text())
        self.types = TYPES[name]
        self.kinds = {kind: re.match(r"\w+", kind)[0].lower() for kind in self.types}
        self.charsets = {int(number): name for number, name in re.findall(r"(\d+)=(\w+)", stored["charsets"])}
        self.events = [b64decode(event) for event in stored["events"]]

    def names_of(self, table):
        return [table[1]] if table in (("shop", "every"), ("shop", "t")) else []

    def layout(self, name, parse):
        return parse(self.kinds)

    def parse(self, events):
        parser, remaining = Parser(self, self.charsets), iter(events)
        while not parser.parse(lambda: next(remaining, None), items_max=10**6):
            pass
        return parser.items

    def place_of(self, *kinds):
        return next(place for place, event in enumerate(self.events) if event[4] in kinds)


@pytest.fixture(scope="module", params=TYPES)
def recording(request):
    return Recording(request.param)


def with_checksum(event):
    return bytes(event[:-4]) + zlib.crc32(event[:-4]).to_bytes(4, "little")


def shown(item):
    if isinstance(item, Change):
        return item.op, *values_of(item.relation, item.cells).values()
    return item.effect.kind if isinstance(item, Statement) else "commit"


def test_values_of_every_type(recording):
    rows = mysql_types.small_rows(recording.types)
    expected = [("insert", number, *[value for _, value in row]) for number, row in enumerate(rows)]
    assert repr([shown(item) for item in recording.parse(recording.events)[: len(rows)]]) == repr(expected)


def test_changes_statements_and_commits(recording):
    items = recording.parse(recording.events)[len(mysql_types.small_rows(recording.types)) + 1 :]
    assert list(map(shown, items)) == [
        *[("insert", 1, "a"), "commit", ("update", 1, "b"), "commit"],
        *[("delete", 1, "b"), ("insert", 2, "b"), "commit", ("delete", 2, "b"), "commit"],
        *[Kind.ALTERED, "commit", Kind.TRUNCATED, "commit"],
        ("insert", 3, "x" * 999, None),
        "commit",
    ]
    gtids = [item.transaction.gtid for item in items if isinstance(item, Commit)][:6]
    assert gtids == [(gtids[0][0], gtids[0][1] + step) for step in range(6)]


@pytest.mark.parametrize(
    ("kind", "said"), [(99, "unknown type 99"), (26, "could not log"), (17, "LOAD DATA"), (34, "no GTID")]
)
def test_an_event_that_is_not_understood_stops_the_parser(recording, kind, said):
    events, place = list(recording.events), recording.place_of(23, 30)
    events[place] = with_checksum(events[place][:4] + bytes([kind]) + events[place][5:])
    with pytest.raises(UnreadableLog, match=f"in the transaction .*{said}"):
        recording.parse(events)


def test_a_damaged_event_is_noticed_by_its_checksum(recording):
    events, place = list(recording.events), recording.place_of(23, 30)
    events[place] = events[place][:-9] + bytes([events[place][-9] ^ 1]) + events[place][-8:]
    with pytest.raises(UnreadableLog, match="wrong checksum"):
        recording.parse(events)


@pytest.mark.parametrize("kinds", [(33, 162), (19,), (16,)], ids=["gtid", "table map", "commit"])
def test_a_missing_event_stops_the_parser(recording, kinds):
    events = list(recording.events)
    del events[recording.place_of(*kinds)]
    with pytest.raises(UnreadableLog):
        recording.parse(events)


@pytest.mark.parametrize("stated_size", [HEADER.size, 0xF0000000])
def test_a_damaged_size_in_a_compressed_transaction_takes_no_memory(stated_size):
    packed = zstd.compress(HEADER.pack(0, QUERY, 1, 0xF0000000, 0, 0))
    body = bytes([2, 1, 0, 3, 9, 254]) + stated_size.to_bytes(8, "little") + b"\0" + packed
    events = iter([HEADER.pack(0, PAYLOAD, 1, HEADER.size + len(body), 0, 0) + body])
    tracemalloc.start()
    try:
        with pytest.raises(UnreadableLog, match=r"an event is (larger|shorter)"):
            Parser(WantedTables(), {}).parse(lambda: next(events, None), items_max=10)
        assert tracemalloc.get_traced_memory()[1] < 8 << 20
    finally:
        tracemalloc.stop()


@pytest.mark.slow
def test_random_damage_gives_only_a_clear_error_or_well_formed_changes(recording):
    """The checksums are made to fit, so that the damage reaches the parser."""
    dice, errors = Random(1), []
    starts = [place for place, event in enumerate(recording.events) if event[4] in (33, 42, 162)]
    ends = [*starts[1:], len(recording.events)]
    transactions = [recording.events[start:end] for start, end in zip(starts, ends, strict=True)]
    for _ in range(MUTATIONS):
        events = recording.events[:2] + dice.choice([transactions[0], *transactions])
        place = dice.randrange(len(events))
        event = bytearray(events[place])
        for _ in range(dice.randint(1, 3)):
            at = dice.randrange(len(event) + 1)
            new = dice.choice([dice.randbytes(1), dice.randbytes(4), b"\xff" * 9, b"\xfe", b"\0", b""])
            event[at : at + dice.choice([len(new), len(new), 1, len(event)])] = new
        events[place] = with_checksum(event)
        try:
            items = recording.parse(events)
        except UnreadableLog as error:
            errors.append(str(error))
            continue
        for change in [item for item in items if isinstance(item, Change)]:
            assert len(change.cells) == len(change.relation.columns)
            with suppress(ValueError, LookupError, ArithmeticError, struct.error, zlib.error):  # a dead letter
                values_of(change.relation, change.cells)
    assert MUTATIONS / 5 < len(errors) < MUTATIONS
    assert all(error.startswith("the binlog cannot be read in ") for error in errors)


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("/* nightly */ truncate table `shop`.`t`", "t TRUNCATED"),
        ("TRUNCATE other.t", ""),
        ("TRUNCATE `we``ird`", "we`ird TRUNCATED"),
        ('TRUNCATE "shop" . t -- u', "t TRUNCATED"),
        ("SET STATEMENT lock_wait_timeout = 5 FOR TRUNCATE t", "t TRUNCATED"),
        ("DROP TABLE IF EXISTS `t`,`u` /* generated by server */", "t DROPPED, u DROPPED"),
        ("DROP /*!40005 TEMPORARY */ TABLE IF EXISTS `t`", ""),
        ("DROP DATABASE IF EXISTS shop", " DROPPED"),
        ("DROP INDEX t ON u", ""),
        ("DROP VIEW t", ""),
        ("CREATE OR REPLACE TABLE t LIKE u", "t DROPPED"),
        ("CREATE TABLE IF NOT EXISTS t (id INT REFERENCES u (id))", "t ALTERED"),
        ("DELETE FROM t WHERE name = 'x'", "t WRITTEN"),
        ("CREATE TABLE t SELECT * FROM u", "t WRITTEN"),
        ("CREATE DEFINER=`a`@`b` TRIGGER x AFTER INSERT ON t FOR EACH ROW DELETE FROM t", ""),
        ("RENAME TABLE t TO old, u TO t", "old REPLACED, t REPLACED, u DROPPED"),
        ("RENAME TABLE t TO _t_old, shop._t_new TO t", "_t_old REPLACED, t MIGRATED, _t_new DROPPED"),
        ("RENAME TABLE _t_gho TO t", "t REPLACED, _t_gho DROPPED"),
        ("ALTER TABLE u RENAME AS t", "t REPLACED, u DROPPED, u ALTERED"),
        ("ALTER TABLE t RENAME INDEX a TO b, COMMENT 'DROP PARTITION p'", "t ALTERED"),
        ("ALTER TABLE t EXCHANGE PARTITION p WITH TABLE u", "t REWRITTEN, u REWRITTEN, t ALTERED"),
        ("ALTER TABLE t TRUNCATE PARTITION p, q", "t REWRITTEN, t ALTERED"),
        ("ALTER TABLE t ADD PARTITION (PARTITION p VALUES LESS THAN (5))", "t ALTERED"),
        ("ALTER TABLE t REORGANIZE PARTITION p INTO (PARTITION p VALUES IN (1))", "t REWRITTEN, t ALTERED"),
        ("ALTER TABLE t REORGANIZE PARTITION p INTO (PARTITION p VALUES LESS THAN (5))", "t ALTERED"),
        ("ALTER IGNORE TABLE t ADD UNIQUE (a)", "t REWRITTEN, t ALTERED"),
        ("/*!40000 ALTER TABLE `t` DISABLE KEYS */", "t ALTERED"),
        ("ANALYZE TABLE t", ""),
        ("GRANT SELECT, UPDATE ON t TO ann", ""),
        ("SAVEPOINT `t`", ""),
        ("INSERT LOW_PRIORITY IGNORE INTO t SELECT * FROM u", "t WRITTEN"),
        ("REPLACE u SELECT * FROM t", "u WRITTEN"),
        ("UPDATE t SET a = (SELECT u FROM u)", "t WRITTEN"),
    ],
)
def test_what_a_statement_does_to_tables(statement, expected):
    effects = [effect for effect in effects_of(statement, "shop") if effect.table[0] == "shop"]
    assert ", ".join([f"{effect.table[1]} {effect.kind.name}" for effect in effects]) == expected


def test_what_an_alter_does_to_columns():
    (effect,) = effects_of(
        """ALTER TABLE t NOWAIT ADD COLUMN IF NOT EXISTS a DECIMAL(5, 2) DEFAULT ', ADD x', ADD (b INT, `key` INT),
        ADD KEY k (a, b), DROP c, DROP PRIMARY KEY, CHANGE d e INT, CHANGE f f INT, RENAME COLUMN g TO h,
        ALTER i DROP DEFAULT, ALGORITHM = INSTANT""",
        "shop",
    )
    assert (effect.added, effect.dropped, effect.renamed) == (("a", "b", "key"), ("c",), ("e", "h"))
    assert effect.renamed_from == ("d", "g")


@pytest.mark.parametrize(
    ("old", "new", "keeps_values"),
    [
        ("int(11)", "bigint", True),
        ("bigint", "int", False),
        ("int", "int unsigned", False),
        ("varchar(5)", "varchar(50)", True),
        ("varchar(50)", "varchar(5)", False),
        ("decimal(8,2)", "decimal(12,2)", True),
        ("decimal(8,2)", "decimal(12,1)", False),
        ("enum('a')", "enum('a','b')", True),
        ("enum('a','b')", "enum('a','c')", False),
        ("enum('a','c')", "enum('a','b','c')", True),
        ("set('a','b')", "set('b','a')", False),
        ("int unsigned", "bigint", True),
        ("int unsigned", "int", False),
        ("char(3)", "varchar(9)", True),
        ("char(9)", "varchar(3)", False),
        ("varchar(3)", "char(9)", False),
        ("tinytext", "text", True),
        ("datetime", "datetime(6)", True),
        ("datetime(6)", "datetime", False),
        ("datetime", "timestamp", False),
    ],
)
def test_which_new_types_keep_the_values(old, new, keeps_values):
    assert ColumnType(new, "binary").keeps_values_of(ColumnType(old, "binary")) is keeps_values


def test_a_set_of_mysql_gtids_with_holes_and_tags():
    gtids = MySqlGtids(f"{A}:1-5:9:nightly:1-2,\n{B}:7")
    for number in (7, 6, 10):
        gtids.add((f"{A}:", number))
    assert str(gtids) == str(MySqlGtids(str(gtids))) == f"{A}:1-7:9-10,{A}:nightly:1-2,{B}:7-7"
    assert gtids.highest() == (f"{A}:", 10)
    assert gtids.without((f"{A}:", 3)) == f"{A}:1-2:4-7:9-10,{A}:nightly:1-2,{B}:7-7"
    assert gtids.without((f"{B}:", 7)) == f"{A}:1-7:9-10,{A}:nightly:1-2"


def test_a_position_of_mariadb_has_one_gtid_for_each_domain():
    gtids = MariaDbGtids("0-1-7,5-2-1")
    gtids.add(("0-3-", 8))
    assert str(gtids) == "0-3-8,5-2-1"
    assert gtids.without(("5-2-", 1)) == "0-3-8"
    assert gtids.includes(MariaDbGtids("0-1-7"))
    assert not gtids.includes(MariaDbGtids("0-1-7,6-1-1"))


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({}, "needs either url= or secret="),
        ({"url": "postgresql://host/shop"}, "cannot parse its URL"),
        ({"url": "mysql://host/shop?ssl-mode=REQUIRED"}, "replace it with ssl_ca"),
        ({"url": "mysql://host/shop?colour=red"}, "unknown option"),
        ({"secret": "shop", "tls": True}, "tls is True"),
        ({"secret": "shop", "snapshot": "false"}, "snapshot is 'false'"),
        ({"secret": "shop", "metadata": ["lsn"]}, "metadata is"),
    ],
)
def test_wrong_arguments_are_refused(options, said):
    with pytest.raises(UsageError, match=said):
        MySqlChanges("orders", **options)
