"""A JSON record gives the same row, dead letter and notice, whichever decoder its neighbours cause to be used."""

import json
from datetime import date, datetime, timedelta
from decimal import Decimal
from random import Random
from uuid import UUID

import pytest

from kit.arrow_json import (
    ALL_SPELLERS,
    SPELLERS,
    check_decoding,
    check_random_records,
    draw_members,
    get_decoder,
    join_members,
    make_block,
    make_decoder,
)
from rainband import EventTime, LocalCluster
from rainband.formats import Csv, Decoder, Fields, Json
from rainband.formats.arrow_json import scanning
from rainband.formats.converting import Converter, list_time_units
from rainband.sources import Block
from rainband.sql import Query
from rainband.sql.connectors import model_of

needs_scanner = pytest.mark.skipif(scanning.scan_records is None, reason="the scanner is not compiled")
PLAIN = b'{"id":1}'
NEIGHBOURS = {"plain": [PLAIN] * 8, "one bad": [PLAIN] * 7 + [b"{"], "mostly bad": [PLAIN] + [b"{"] * 7}
ZERO_UUID = "00000000-0000-0000-0000-000000000000"
LONG_AMOUNT = "1234.567890123456789012"
REFUSED = object()


@pytest.fixture(params=["scanner", "pyarrow"])
def decoder_for(request, monkeypatch):
    """Returns the decoder for a type, with or without the scanner."""
    if request.param == "scanner" and scanning.scan_records is None:
        pytest.skip("the scanner is not compiled")

    def prepare(kind):
        if request.param == "pyarrow":
            monkeypatch.setattr(get_decoder(kind).scanner, "plan", None)
            monkeypatch.setattr(get_decoder(kind).text_scanner, "plan", None)
        return get_decoder(kind)

    return prepare


@pytest.mark.slow
def test_random_records_are_decoded_as_in_python(decoder_for):
    for kind in ALL_SPELLERS:
        decoder_for(kind)
        random = Random(kind)
        for _ in range(40):
            check_random_records(random, kind)


@needs_scanner
@pytest.mark.parametrize("kind", SPELLERS)
def test_the_scanner_takes_every_plain_record(kind):
    random = Random(0)
    records = [join_members(random, draw_members(random, kind)) for _ in range(100)]
    scanned = get_decoder(kind).scanner.scan([records], allows_other_keys=True, others_max=0)
    assert len(scanned.table) == 100


@needs_scanner
@pytest.mark.parametrize("scale", [0, 9, 20, 38])
def test_the_scanner_leaves_a_decimal_with_one_digit_too_many(scale):
    whole = "9" * (38 - scale) or "0"
    largest = f"{whole}.{'9' * scale}".removesuffix(".")
    texts = [largest, f"-{largest}", f"1{'0' * (38 - scale)}", f"{whole}.{'1' * (scale + 1)}"]
    records = [f'{{"the_value":{text}}}'.encode() for text in texts]
    scanned = get_decoder(f"DECIMAL(38,{scale})").scanner.scan([records], allows_other_keys=True, others_max=4)
    assert list(map(str, scanned.table["the_value"].to_pylist())) == texts[:2]
    assert scanned.others == [2, 3]


@needs_scanner
def test_the_scanner_lists_the_other_records_and_the_unread_keys():
    scanner = get_decoder("VARCHAR").scanner
    records = [b'{"id":1,"\\u00e9":0}', None, b'{"the_value":"\xff"}', b'{"id":2,"id":3}', b'{"id":4}\n', b"{}"]
    scanned = scanner.scan([records], allows_other_keys=True, others_max=4)
    assert scanned.table["id"].to_pylist() == [1, 4]
    assert scanned.others == [1, 2, 3, 5]
    assert scanned.list_unread_keys() == ["é"]
    assert scanner.scan([records], allows_other_keys=False, others_max=5).others == [0, 1, 2, 3, 5]
    assert scanner.scan([records], allows_other_keys=True, others_max=3).table is None


@pytest.mark.parametrize(
    ("kind", "text", "expected"),
    [
        ("TIMESTAMP", '"2026-05-01T10:00:00.123456789"', datetime(2026, 5, 1, 10, 0, 0, 123456)),
        ("TIMESTAMP", '"2026-05-01T23:59:59.9999999Z"', datetime(2026, 5, 1, 23, 59, 59, 999999)),
        ("TIMESTAMP", '"0000-05-01T10:00:00"', REFUSED),
        ("DATE", '"0000-05-01"', REFUSED),
        ("STRUCT(seen TIMESTAMP)", '{"seen":"0000-05-01T10:00:00"}', REFUSED),
        ("STRUCT(seen TIMESTAMP)", '{"seen":1777629600000000000}', REFUSED),
        ("STRUCT(due DATE)", '{"due":20260304}', REFUSED),
        ("STRUCT(built DATE)", '{"built":2026}', REFUSED),
        ("DATE[]", "[20516, 2932896, -1]", REFUSED),
        ("DATE[]", "[-719163]", REFUSED),
        ("DATE", "20516", REFUSED),
        ("DATE[]", '["2026-03-04"]', [date(2026, 3, 4)]),
        ("DATE[]", '["0000-03-04"]', REFUSED),
        ("STRUCT(sum DECIMAL(38,18))", f'{{"sum":{LONG_AMOUNT}}}', {"sum": Decimal(LONG_AMOUNT)}),
        ("DECIMAL(38,18)[]", f"[{LONG_AMOUNT}]", [Decimal(LONG_AMOUNT)]),
        ("MAP(VARCHAR, DECIMAL(38,18))", f'{{"a":{LONG_AMOUNT}}}', [("a", Decimal(LONG_AMOUNT))]),
        ("MAP(VARCHAR, BIGINT)", '{"a":1,"b":2,"\\u0061":3}', [("a", 3), ("b", 2)]),
        ("TIMESTAMP", "1777629600.1234567", datetime(2026, 5, 1, 10, 0, 0, 123457)),
        ("TIMESTAMP", "1777629600000", REFUSED),
        ("TIMESTAMP", "9999999999", datetime(2286, 11, 20, 17, 46, 39)),
        ("TIMESTAMP[]", "[253402300799.999]", [datetime(9999, 12, 31, 23, 59, 59, 999000)]),
        ("STRUCT(zip_code INT)", '{"zipCode":1}', {"zip_code": 1}),
        ("STRUCT(zip_code INT)", '{"zip\\u0043ode" :1}', {"zip_code": 1}),
        ("STRUCT(zip_code INT)", '{"zipCode":1,"zip_code":null}', {"zip_code": None}),
        ("STRUCT(zip_code INT)", '{"zipCode":1,"ZipCode":2}', REFUSED),
        ("STRUCT(a_b INT, aB INT)", '{"aB":2}', {"a_b": None, "aB": 2}),
        ("STRUCT(id INT)[]", '[{"id":1},{"_id":2}]', [{"id": 1}, {"id": 2}]),
        ("STRUCT(net_sum DECIMAL(4,1))", '{"netSum":1.5}', {"net_sum": Decimal("1.5")}),
        ("MAP(VARCHAR, STRUCT(zip_code INT))", '{"zipCode":{"Zip Code":1}}', [("zipCode", {"zip_code": 1})]),
        ("BIGINT", '"-17"', -17),
        ("BIGINT", '"17', REFUSED),
        ("UBIGINT", str(2**64), REFUSED),
        ("DECIMAL(12,2)", "12.2500", Decimal("12.25")),
        ("DOUBLE", "-0", 0.0),
        ("DOUBLE", "-0.0", -0.0),
        ("DOUBLE[]", "[-0]", [0.0]),
        ("DOUBLE", "-Infinity", float("-inf")),
        ("BIGINT", '5,"unread":nul', REFUSED),
        ("BIGINT", '5,"unread":NaN', 5),
        ("DECIMAL(38,18)", "1e30", REFUSED),
        ("DECIMAL(38,18)", "1e3", Decimal("1000.000000000000000000")),
        ("DECIMAL(38,38)", "9223372036854775808", REFUSED),
        ("STRUCT(costs DECIMAL(38,18)[])", '{"costs":[4e20]}', REFUSED),
        ("UUID", '"unknown"', REFUSED),
        ("UUID", f'"{{{ZERO_UUID}}}"', UUID(ZERO_UUID)),
    ],
)
def test_a_record_does_not_depend_on_its_neighbours(decoder_for, kind, text, expected):
    decoder = decoder_for(kind)
    for neighbours in NEIGHBOURS.values():
        table, bad = decoder.decode([make_block(decoder, [f'{{"id":2,"the_value":{text}}}'.encode(), *neighbours])])
        assert (0 in [index for _, index, _ in bad]) == (expected is REFUSED)
        if expected is not REFUSED:
            value = table["the_value"][0].as_py()
            assert repr(UUID(value) if kind == "UUID" else value) == repr(expected)


@pytest.mark.parametrize("other_kind", ["BIGINT", "JSON"])
@pytest.mark.parametrize(("kind", "form"), [("TIMESTAMP_NS", '"%s"'), ("TIMESTAMP_NS[]", '["%s"]')])
@pytest.mark.parametrize(
    ("text", "nanoseconds"),
    [("1970-01-01T00:00:01.123456189Z", 1_123_456_189), ("1970-01-01 00:59:59.9999999+01:00", -100)],
)
def test_nanoseconds_do_not_depend_on_neighbours(other_kind, kind, form, text, nanoseconds):
    decoder = make_decoder({"id": other_kind, "seen": kind})
    for neighbours in NEIGHBOURS.values():
        table, _ = decoder.decode([make_block(decoder, [f'{{"id":2,"seen":{form % text}}}'.encode(), *neighbours])])
        seen = table["seen"][0]
        assert (seen[0] if kind.endswith("]") else seen).value == nanoseconds


@pytest.mark.parametrize("number", ["253402300799999", '"253402300799999"', "253402300799999.0", "9000000000999"])
def test_far_milliseconds_are_exact_at_every_depth(number):
    decoder = make_decoder({"id": "BIGINT", "until": "TIMESTAMP", "price": "STRUCT(until TIMESTAMP)"}, times="ms")
    record = f'{{"until":{number},"price":{{"until":{number}}}}}'.encode()
    expected = datetime(1970, 1, 1) + timedelta(milliseconds=int(Decimal(number.strip('"'))))
    for neighbours in NEIGHBOURS.values():
        table, _ = decoder.decode([make_block(decoder, [record, *neighbours], times="ms")])
        assert table.to_pylist()[0] == {"id": None, "until": expected, "price": {"until": expected}}


def test_a_time_beyond_the_range_of_nanoseconds_is_shown_as_text():
    decoder = get_decoder("TIMESTAMP_NS")
    _, [(_, _, error)] = decoder.decode([make_block(decoder, [b'{"the_value":"9999-12-31T00:00:00.123456789"}'])])
    assert "'9999-12-31T00:00:00.123456789' is not a valid TIMESTAMP_NS" in str(error)


def decode_by_scanner(decoder, records, times=None):
    """Return the rows, after checking that they are those of Python, and that the scanner alone has read them."""
    blocks = [make_block(decoder, [json.dumps(record).encode() for record in records], times=times)]
    check_decoding(decoder, blocks)
    scanned = decoder._scan(blocks)
    assert scanned.others == []
    return scanned.table.to_pylist()


@needs_scanner
@pytest.mark.parametrize(
    "records",
    [
        [{"orderId": 1, "note": "a"}, {"orderId": 2}],
        [{"orderId": 1, "Note": "a"}, {"Order ID": 2}],
        [{"order_id": 1, "note": "a"}, {"ORDER_ID": 2}],
        [{"order_id": 1, "note": "a", "_order_id": 8}, {"order_id": 2, "_order_id": 9}],
    ],
)
def test_the_scanner_learns_how_keys_are_spelled(records):
    rows = decode_by_scanner(make_decoder({"order_id": "BIGINT", "note": "VARCHAR"}), records)
    assert rows == [{"order_id": 1, "note": "a"}, {"order_id": 2, "note": None}]


@needs_scanner
def test_the_scanner_learns_how_nested_keys_are_spelled():
    decoder = make_decoder({"order_lines": "STRUCT(id INT, unit_price STRUCT(net_cents INT))[]"})
    records = [{"orderLines": [{"id": 1, "_id": 9, "unitPrice": {"netCents": 3}}, {"id": 2}]}] * 8
    lines = [{"id": 1, "unit_price": {"net_cents": 3}}, {"id": 2, "unit_price": None}]
    assert decode_by_scanner(decoder, records) == [{"order_lines": lines}] * 8


@pytest.mark.parametrize(
    ("record", "order_id"), [('{"orderId":1,"order_id":2}', 2), ('{"orderId":1,"OrderID":2,"note":"a"}', None)]
)
def test_python_chooses_between_two_keys_for_one_column(record, order_id):
    decoder = make_decoder({"order_id": "BIGINT", "note": "VARCHAR"})
    usual = [b'{"orderId":7,"note":"a"}'] * 8
    decoder.decode([make_block(decoder, usual)])
    table, _ = decoder.decode([make_block(decoder, [record.encode(), *usual])])
    assert table["order_id"].to_pylist() == [order_id, *[7] * 8]


def test_a_key_that_spells_two_columns_fills_both():
    decoder = make_decoder({"user_id": "BIGINT", "userid": "BIGINT"})
    table, _ = decoder.decode([make_block(decoder, [b'{"userId":7}'] * 8)])
    assert table.to_pylist() == [{"user_id": 7, "userid": 7}] * 8


@needs_scanner
def test_a_spelling_that_is_no_longer_needed_is_forgotten():
    decoder = make_decoder({"id": "BIGINT"})
    decode_by_scanner(decoder, [{"_id": 1}] * 8)
    assert decode_by_scanner(decoder, [{"_id": 1, "id": 2}] * 8) == [{"id": 2}] * 8


@needs_scanner
def test_the_scanner_reads_the_unit_of_the_format_at_every_depth():
    decoder = make_decoder({"seen": "TIMESTAMP", "earlier": "TIMESTAMP[]"}, times="ms")
    rows = decode_by_scanner(decoder, [{"seen": 1777629600123, "earlier": [1777629600000]}], times="ms")
    assert rows == [{"seen": datetime(2026, 5, 1, 10, 0, 0, 123000), "earlier": [datetime(2026, 5, 1, 10)]}]
    random = Random(0)
    milliseconds = [random.randrange(-8 * 10**12, 8 * 10**12) + random.choice([0, random.random()]) for _ in range(500)]
    decode_by_scanner(decoder, [{"seen": number} for number in milliseconds], times="ms")


def test_a_time_with_a_format_has_no_unit():
    fields = Fields(of=model_of({"id": "BIGINT", "day": "TIMESTAMP", "seen": "TIMESTAMP"}))
    source = Decoder(fields, Json(times="ms"), EventTime("day", format="%Y%m%d"))
    assert list_time_units(source.converters) == {"seen": "ms"}


@needs_scanner
def test_the_scanner_leaves_only_maps_with_repeated_keys_or_thousands_of_them():
    entries = ",".join([f'"key {number}":{number}' for number in range(1000)])
    huge = json.dumps(dict.fromkeys(range(5000), 1))
    maps = [f"{{{entries}}}", f'{{{entries},"key 500":0}}', f"{{{entries}}}", huge, '{"":1,"":2}', "{}", '{"":1}']
    records = [f'{{"the_value":{text}}}'.encode() for text in maps]
    decoder = get_decoder("MAP(VARCHAR, BIGINT)")
    assert decoder.scanner.scan([records], allows_other_keys=True, others_max=7).others == [1, 3, 4]
    check_decoding(decoder, [make_block(decoder, [*records, *[PLAIN] * 8])])


@needs_scanner
@pytest.mark.parametrize(
    ("kind", "text"),
    [("TIMESTAMP WITH TIME ZONE", "2026-05-01T10:00:00+0200"), ("TIMESTAMP", "2026-05-01"), ("UUID", "0" * 32)],
)
def test_other_spellings_of_times_and_uuids_need_no_second_parser(monkeypatch, kind, text):
    decoder = get_decoder(kind)
    monkeypatch.setattr(decoder, "_parse_json", None)
    monkeypatch.setattr(decoder, "_decode_singly", None)
    check_decoding(decoder, [make_block(decoder, [f'{{"id":1,"the_value":"{text}"}}'.encode()] * 8)])


def test_nanoseconds_do_not_make_nested_values_be_converted_singly(monkeypatch):
    decoder = make_decoder({"seen": "TIMESTAMP", "tags": "BIGINT[]", "home": "STRUCT(zip BIGINT)", "extra": "JSON"})
    monkeypatch.setattr(Converter, "_convert", None)
    record = b'{"seen":"2026-05-01T10:00:00.123456789","tags":[1],"home":{"zip":2},"extra":{"a":3}}'
    table, bad = decoder.decode([make_block(decoder, [record] * 20)])
    assert bad == []
    seen = datetime(2026, 5, 1, 10, 0, 0, 123456)
    assert table.to_pylist() == [{"seen": seen, "tags": [1], "home": {"zip": 2}, "extra": '{"a":3}'}] * 20


@pytest.mark.parametrize(
    ("kind", "text"), [("DECIMAL(38,18)", "1e30"), ("DECIMAL(18,2)", "9" * 18), ("DECIMAL(5,2)", "1000")]
)
def test_a_decimal_that_is_too_large_is_refused_in_csv_too(kind, text):
    decoder = get_decoder(kind)
    block = Block([b"1,-999.5", b"2,"], None, str, layout=Csv(decimal="."), columns=("id", "the_value"))
    assert decoder._at_once([block])["the_value"].to_pylist() == [Decimal("-999.5"), None]
    block.records.append(f"3,{text}".encode())
    assert decoder._at_once([block]) is None


@pytest.mark.parametrize("kind", ["DECIMAL(38,18)", "DECIMAL(18,2)"])
def test_padded_decimals_in_csv_are_read_at_once(kind):
    block = Block([b"1, 2.5", b"2,\t-3 ", b"3,"], None, str, layout=Csv(decimal="."), columns=("id", "the_value"))
    assert get_decoder(kind)._at_once([block])["the_value"].to_pylist() == [Decimal("2.5"), -3, None]


def test_a_blank_message_does_not_make_up_for_one_with_two_objects(decoder_for):
    decoder = decoder_for("BIGINT")
    check_decoding(decoder, [make_block(decoder, [*[PLAIN] * 8, PLAIN * 2, b""], as_lines=False)])


def test_an_empty_list_beside_a_struct_does_not_fail_the_batch(decoder_for):
    decoder = decoder_for("STRUCT(size BIGINT)[]")
    table, bad = decoder.decode([make_block(decoder, [b'{"id":1,"the_value":[{"size":2},[]]}'])])
    assert table["the_value"].to_pylist() == [[{"size": 2}, {"size": None}]]
    assert bad == []


def test_every_null_in_a_required_column_gets_the_same_error():
    decoder = make_decoder({"id": "BIGINT", "name": "VARCHAR"}, required=("name",))
    records = [b'{"id":1,"name":"a"}', b'{"id":"2"}', *[b'{"id":3}', b'{"id":4,"name":"b"}'] * 20]
    table, bad = decoder.decode([make_block(decoder, records)])
    assert len(table) == 21
    assert [index for _, index, _ in bad] == [1, *range(2, 42, 2)]
    assert {str(error) for _, _, error in bad} == {"name is NULL, but is declared NOT NULL"}


@pytest.mark.slow
@pytest.mark.parametrize("is_compiled", [pytest.param(True, marks=needs_scanner), False])
@pytest.mark.parametrize("neighbour", ['{"id": 0, "amount": 1}', "{"])
def test_rare_mistakes_in_the_middle_of_a_file_are_reported_with_their_lines(
    tmp_path, monkeypatch, is_compiled, neighbour
):
    if not is_compiled:
        monkeypatch.setattr(scanning, "scan_records", None)
    lines = [json.dumps({"id": number, "amount": 1, "token": ZERO_UUID}) for number in range(3000)]
    lines[1500:1503] = ['{"id": 0, "amuont": 1}', '{"id": 0, "amount": 1, "token": "lost"}', neighbour]
    path = tmp_path / "events.jsonl"
    path.write_text("\n".join([*lines, ""]))
    script = f"""CREATE TABLE events (id BIGINT, amount BIGINT, token UUID) WITH (connector = 'file', path = '{path}');
        SELECT count(token), sum(amount) FROM events"""
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(Query(script).topology("events"))
        running.wait_drained(60)
        assert f"{path} line 1502" in [letter.origin for letter in running.dead_letters().letters]
        assert any(f"{path} line 1501, which has the unread key 'amuont'" in each.error for each in running.errors())
