"""The hour that repeats when the clocks go back."""

from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
import pytz
from google.protobuf.timestamp_pb2 import Timestamp

from kit.reading import keeping
from rainband import EventTime, LocalCluster, ReliableSpout, Tumbling, complete_topology
from rainband.formats import Avro
from rainband.formats.schema.codecs import message_encoder, message_parser
from rainband.formats.schema.exactness import check_kept
from rainband.formats.schema.protobuf_values import _message
from rainband.sources import IterableSpout
from rainband.sql import Query
from rainband.streams import StreamBuilder, run_stream

BERLIN = ZoneInfo("Europe/Berlin")
LOCAL = EventTime("at", zone="Europe/Berlin")
AUTUMN = [(datetime(2025, 10, 25, 23, tzinfo=UTC) + timedelta(minutes=30 * n)).astimezone(BERLIN) for n in range(8)]
NAIVE = [f"{at:%Y-%m-%d %H:%M:%S}" for at in AUTUMN]
UNAMBIGUOUS = [at.isoformat() for at in AUTUMN] + ["2026-03-29 02:30:00", "2026-10-25 03:00:00"]


class OwnSpout(ReliableSpout):
    outputs = ("at",)
    event_time = LOCAL

    def __init__(self, times):
        self.times = times

    def next_tuple(self):
        for number, at in enumerate(self.times):
            self.emit([at], message_id=number)
        self.finish()


def stream_of(times):
    builder = StreamBuilder("hours")
    builder.source([{"at": at} for at in times], event_time=LOCAL).key_by("at").count()
    return builder.create_topology()


def notices(topology):
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology)
        cluster.advance(2)
        return [text for error in running.errors() if "ambiguous" in (text := str(error))]


@pytest.mark.parametrize(
    "make",
    [
        lambda times: keeping(IterableSpout(times, outputs=["at"], event_time=LOCAL)),
        lambda times: keeping(OwnSpout(times)),
        stream_of,
    ],
)
def test_an_ambiguous_event_time_gets_one_notice(make):
    (notice,) = notices(make(NAIVE))
    assert "2025-10-26 02:00:00 is ambiguous in Europe/Berlin" in notice
    assert notices(make(UNAMBIGUOUS)) == []


@pytest.mark.parametrize("zone", ["Europe/Berlin", pytz.timezone("Europe/Berlin")], ids=["zoneinfo", "pytz"])
@pytest.mark.parametrize("kind", [IterableSpout, OwnSpout])
def test_the_repeated_hour_follows_the_rows_before_it(kind, zone):
    event_time = EventTime("at", zone=zone)
    spout = OwnSpout(NAIVE) if kind is OwnSpout else IterableSpout(NAIVE, outputs=["at"])
    spout.event_time = event_time
    hours = StreamBuilder("hours").source(spout).window(Tumbling(3600), lateness_s=0).count()
    assert [hour.value for hour in run_stream(hours)] == [2] * 4


@pytest.mark.slow
@pytest.mark.parametrize("batch_rows", [1, 1000])
def test_it_does_so_in_sql(tmp_path, batch_rows):
    (tmp_path / "log.csv").write_text("\n".join(["stamp", *NAIVE, ""]))
    script = f"""
        CREATE TABLE log (
            stamp TIMESTAMP, moment AS stamp AT TIME ZONE 'Europe/Berlin', WATERMARK FOR moment AS moment
        ) WITH (connector = 'file', path = '{tmp_path}/log.csv', batch_rows = {batch_rows});
        SELECT moment FROM log
    """
    rows = complete_topology(Query(script).topology()).executed("result")
    assert [moment.timestamp() for (moment,) in rows] == [at.timestamp() for at in AUTUMN]


@pytest.mark.slow
@pytest.mark.parametrize(("times", "count"), [(NAIVE, 1), (NAIVE[:2] + NAIVE[6:], 0)])
def test_sql_gives_the_notice_for_a_computed_event_time(tmp_path, times, count):
    (tmp_path / "log.csv").write_text("\n".join(["stamp", *times, ""]))
    script = f"""
        CREATE TABLE log (
            stamp TIMESTAMP, moment AS stamp AT TIME ZONE 'Europe/Berlin', WATERMARK FOR moment AS moment
        ) WITH (connector = 'file', path = '{tmp_path}/log.csv');
        SELECT window_start, count(*) AS n FROM TUMBLE(log, moment, INTERVAL 1 HOUR) GROUP BY ALL
    """
    assert len(notices(Query(script).topology())) == count


def test_avro_keeps_both_hours():
    timestamp = {"type": "long", "logicalType": "timestamp-micros"}
    avro = Avro({"type": "record", "name": "Log", "fields": [{"name": "at", "type": timestamp}]})
    encode, parse = message_encoder(avro, ""), message_parser(avro, dict)
    assert [parse(encode({"at": at}))["at"] for at in AUTUMN] == [at.astimezone(UTC) for at in AUTUMN]


def test_protobuf_keeps_both_hours():
    assert [_message(Timestamp, at, "at").seconds for at in AUTUMN] == [at.timestamp() for at in AUTUMN]


def test_the_other_hour_is_not_the_same_time():
    with pytest.raises(ValueError, match="would turn"):
        check_kept(AUTUMN[2], AUTUMN[4].astimezone(UTC))
