"""Text such as "n/a" is null in an optional field. Where a format has its own null, that gets a notice."""

from dataclasses import dataclass

from rainband import LocalCluster, TopologyBuilder
from rainband.formats import Csv, Decoder, Fields, Json
from rainband.sources import FileSpout


@dataclass
class Box:
    grams: int | None = None


@dataclass
class Order:
    cents: int | None = None
    note: str | None = None
    box: Box | None = None


def test_each_field_gets_one_notice(tmp_path):
    (tmp_path / "in.jsonl").write_text('{"cents": "n/a", "note": "n/a", "box": {"grams": "-"}}\n' * 20)
    builder = TopologyBuilder("orders")
    builder.set_spout("orders", FileSpout(tmp_path / "in.jsonl", of=Order))
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(builder.create_topology())
        running.wait_drained(timeout_s=30)
        notices = sorted([error.error.partition(", which")[0] for error in running.errors()])
    assert notices == ["field 'cents' has the text 'n/a'", "field 'grams' has the text '-'"]


def test_csv_has_no_other_null(caplog):
    assert Decoder(Fields(of=Order), Csv()).decode([b"n/a,n/a,"]) == [(None, "n/a", None)]
    assert not caplog.text


def test_blank_text_gets_no_notice(caplog):
    assert Decoder(Fields(of=Order), Json()).decode([b'{"cents": ""}']) == [(None, None, None)]
    assert not caplog.text
