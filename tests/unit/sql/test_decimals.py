"""A decimal is rounded only to a scale that the script has chosen. Otherwise it is exact, or a dead letter."""

from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated

import pyarrow as pa
import pyarrow.parquet
import pytest
from pydantic import BaseModel

from kit.queries import append, run, table
from rainband import UsageError
from rainband.sql.database import Function
from rainband.streams import StreamBuilder, run_stream

Fine = Annotated[Decimal, "DECIMAL(38, 18)"]
PRICE = Decimal("0.0000001875")


@dataclass
class Rate:
    price: Decimal


@dataclass
class FineRate:
    price: Fine | None


class FineModel(BaseModel):
    price: Fine


def charge(units: int, price: Decimal) -> Decimal:
    return units * price


def fine_charge(units: int, price: Decimal) -> Fine:
    return units * price


def total(rates: list[Rate], extras: dict[str, Decimal]) -> list[FineRate]:
    return [FineRate(sum(rate.price for rate in rates) + sum(extras.values())), FineRate(None)]


def usage(folder):
    rows = [{"units": units, "price": str(PRICE)} for units in (1_000_000, 1)]
    return table(folder, "usage", rows, columns="units BIGINT, price DECIMAL(18, 10)", delay_s=None)


def test_a_function_gets_all_digits_and_its_result_is_not_rounded(tmp_path):
    result = run(usage(tmp_path) + "SELECT charge(units, price) FROM usage", functions=[charge])
    assert result.rows == [(Decimal("0.1875"),)]
    assert ['Annotated[Decimal, "DECIMAL(38, 18)"]' in letter.error for letter in result.dead] == [True]


def test_an_annotation_declares_more_places_at_any_depth(tmp_path):
    query = "SELECT fine_charge(1, price), total([{'price': price}], MAP {'tax': price}) FROM usage WHERE units = 1"
    result = run(usage(tmp_path) + query, functions=[fine_charge, total])
    assert result.rows == [(PRICE, [{"price": 2 * PRICE}, {"price": None}])]


def test_a_size_that_sql_lacks_is_refused():
    def huge() -> Annotated[Decimal, "DECIMAL(50, 2)"]: ...

    with pytest.raises(UsageError, match="up to 38 digits"):
        Function.of("huge", huge)


@pytest.mark.parametrize(("model", "expected"), [(Rate, [2]), (FineRate, [PRICE, 2]), (FineModel, [PRICE, 2])])
def test_a_query_between_steps_does_not_round(model, expected):
    builder = StreamBuilder("rates")
    rates = builder.source([model(price=PRICE), model(price=Decimal(2))], of=model)
    rows = run_stream(builder.sql("SELECT price FROM rates", rates=rates), raise_errors=False)
    assert [row["price"] for row in rows] == expected


def test_a_decimal_in_json_stays_a_number_between_steps():
    @dataclass
    class Event:
        details: dict

    builder = StreamBuilder("events")
    events = builder.source([Event({"price": Decimal("1.10")})], of=Event)
    rows = run_stream(builder.sql("SELECT details::TEXT AS text FROM events", events=events))
    assert [row["text"] for row in rows] == ['{"price":1.10}']


@pytest.mark.parametrize("size", ["", "(18, 3)"])
@pytest.mark.parametrize("name", ["a.csv", "a.jsonl", "a.parquet", "nested.jsonl", "nested.parquet"])
def test_a_source_rounds_only_to_a_chosen_scale(tmp_path, name, size):
    path = tmp_path / name
    is_nested = name.startswith("nested")
    prices = [0.0004, 0.004, 0.1 + 0.2]
    rows = [{"id": 1, "price": {"net": [price]} if is_nested else price} for price in prices]
    if path.suffix == ".parquet":
        pyarrow.parquet.write_table(pa.Table.from_pylist(rows), path)
    elif path.suffix == ".csv":
        path.write_text("id,price\n" + "".join(f"1,{price}\n" for price in prices))
    else:
        append(path, rows)
    kind = f"STRUCT(net DECIMAL{size}[])" if is_nested else f"DECIMAL{size}"
    script = f"CREATE TABLE a (id INT, price {kind}) WITH (connector = 'file', path = '{path}');"
    result = run(script + f"SELECT {'price.net[1]' if is_nested else 'price'}::TEXT FROM a")
    assert result.rows == [("0.000",)] * bool(size) + [("0.004",), ("0.300",)]
    assert ["Give the DECIMAL a scale" in letter.error for letter in result.dead] == [True] * (not size)
    assert ("column price have more decimals" in result.statistics.components["a"].degraded) == bool(size)


@pytest.mark.parametrize(("size", "dead_count"), [("", 1), ("(18, 3)", 0)])
def test_a_sink_rounds_only_to_a_chosen_scale(tmp_path, size, dead_count):
    sink = f"CREATE TABLE out (amount DECIMAL{size}) WITH (connector = 'file', path = '{tmp_path}/out');"
    result = run(usage(tmp_path) + sink + "INSERT INTO out SELECT 2 * units * price FROM usage")
    assert ["would be rounded" in letter.error for letter in result.dead] == [True] * dead_count
    assert '"0.375"' in "".join(file.read_text() for file in tmp_path.glob("out/*.jsonl"))
