"""Annotations mean the same however they are written."""

from dataclasses import dataclass, make_dataclass
from datetime import date
from decimal import Decimal
from typing import TYPE_CHECKING, Annotated, Any, ClassVar, Final, Literal, NamedTuple, NewType, NotRequired, TypedDict

import attrs
import msgspec
import pydantic
import pytest

from rainband import Bolt, TopologyBuilder, UsageError, run_topology
from rainband.core.hints import expand_aliases, read_annotations, read_field_types, read_signature
from rainband.formats import Fields
from rainband.sinks import PrintSink
from rainband.sources import FileSpout, IterableSpout
from rainband.sql.database import Function
from rainband.sql.types import columns_of
from rainband.streams import StreamBuilder

if TYPE_CHECKING:
    import pandas as pd

    from rainband import Tuple

type Money = Decimal
type Maybe[T] = T | None
type Same[T] = T
type Swapped[A, B] = dict[B, A]
type Tree = list[Tree] | int
type Frame = pd.DataFrame
Price = NewType("Price", Money)


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        (Price, Decimal),
        (Maybe[Money], Decimal | None),
        (Same[Same[Price]], Decimal),
        (Maybe[list[Maybe[int]]], list[int | None] | None),
        (Swapped[int, str], dict[str, int]),
        (Maybe, Any | None),
        (tuple[Money, ...], tuple[Decimal, ...]),
        (Annotated[Money, "note"], Annotated[Decimal, "note"]),
        (Final[Money], Decimal),
        (Literal["Money"], Literal["Money"]),
        (Tree, list[Any] | int),
    ],
    ids=str,
)
def test_an_alias_means_what_it_stands_for(written, meant):
    assert expand_aliases(written) == meant


def test_only_what_cannot_be_evaluated_is_text():
    from decimal import Decimal as Local

    def function(first: Local, rows: list[pd.DataFrame], frame: Frame, plain) -> Money: ...

    signature = read_signature(function)
    annotations = [parameter.annotation for parameter in signature.parameters.values()]
    assert annotations == [Decimal, "list[pd.DataFrame]", "pd.DataFrame", signature.empty]
    assert signature.return_annotation is Decimal
    assert read_annotations(function) == {
        "first": Decimal,
        "rows": "list[pd.DataFrame]",
        "frame": Frame,
        "return": Money,
    }


def test_a_model_needs_only_the_types_of_its_fields():
    @dataclass
    class Node:
        date: "date" = None
        parent: "Node | None" = None
        cache: ClassVar[pd.DataFrame]

    assert read_field_types(Node, ["date", "parent"]) == {"date": date, "parent": Node | None}
    with pytest.raises(UsageError, match=r"of=Report.*'pd' is not defined"):
        Fields(of=make_dataclass("Report", [("table", Frame)]))


@dataclass
class DataBox[T]:
    item: T


@attrs.define
class AttrsBox[T]:
    item: T


class StructBox[T](msgspec.Struct):
    item: T


class PydanticBox[T](pydantic.BaseModel):
    item: T


class DictBox[T](TypedDict):
    item: NotRequired[T]


class TupleBox[T](NamedTuple):
    item: T


@dataclass
class Listed[T](DataBox[list[T]]):
    other: T


@dataclass
class MoneyBox(DataBox[Money]):
    pass


class MoneyStruct(StructBox[Money]):
    pass


class MoneyDict(DictBox[Money]):
    pass


@dataclass
class CheckedBox[T]:
    item: T

    def __post_init__(self):
        self.doubled = 2 * self.item


@dataclass
class Crate:
    box: DataBox[Money]


type PriceBox = PydanticBox[Price]
BOXES = [kind[Money] for kind in (DataBox, AttrsBox, StructBox, PydanticBox, DictBox, TupleBox, CheckedBox)]


def read(spout, convert, **options):
    builder = StreamBuilder("read")
    builder.source(spout, **options).map(lambda row: {"value": convert(row)}).write(PrintSink())
    return [row["value"] for row in run_topology(builder.create_topology(), real=["*"]).written()]


@pytest.mark.parametrize("model", [*BOXES, MoneyBox, MoneyStruct, MoneyDict, PriceBox], ids=str)
@pytest.mark.parametrize("place", ["spout", "stream"])
def test_a_generic_model_converts_to_its_argument(tmp_path, model, place):
    (path := tmp_path / "sales.csv").write_text("item;shop\n1.234,50;a\n1.250;b\n")
    spout = FileSpout(path, of=model if place == "spout" else None)
    options = {"of": model} if place == "stream" else {}
    items = read(spout, lambda box: repr(box["item"] if isinstance(box, dict) else box.item), **options)
    assert items == ["Decimal('1234.50')", "Decimal('1250')"]


def test_each_class_binds_its_own_parameters():
    assert Fields(of=Listed[int]).types == {"item": list[int], "other": int}
    assert Fields(of=DataBox).types == {"item": Any}


def test_a_nested_generic_model_keeps_every_digit(tmp_path):
    (path := tmp_path / "crates.jsonl").write_text('{"box": {"item": 12345678901234567.89}}\n')
    assert read(FileSpout(path, of=Crate), lambda crate: str(crate.box.item)) == ["12345678901234567.89"]
    assert columns_of(Crate) == columns_of(make_dataclass("Crate", [("box", MoneyBox)]))


@pytest.mark.slow
def test_a_query_reads_a_stream_of_a_generic_model():
    def twice(number: Maybe[Annotated[int, "cents"]]) -> Same[int]:
        return 2 * number

    builder = StreamBuilder("query")
    boxes = builder.source([{"item": "300"}], of=DataBox[int])
    builder.sql("SELECT twice(item) AS n FROM boxes", functions=[twice], boxes=boxes).write(PrintSink())
    assert run_topology(builder.create_topology()).written() == [{"n": 600}]
    assert Function.of("twice", twice).required == ()


def test_an_alias_may_contain_itself_if_it_has_only_the_types_of_json(tmp_path):
    type Nest[T] = list[Nest[T]] | dict[str, Nest[T]] | T | None
    (path := tmp_path / "rows.jsonl").write_text('{"nest": [1, {"a": [2, null]}]}\n')
    spout = FileSpout(path, of=make_dataclass("Row", [("nest", Nest[int])]))
    assert read(spout, lambda row: row.nest) == [[1, {"a": [2, None]}]]
    with pytest.raises(UsageError, match="the alias Nest contains itself"):
        FileSpout(path, of=make_dataclass("Row", [("nest", Nest[Decimal])]))


class Upper(Bolt):
    outputs = ("word",)

    def execute(self, tup: Tuple) -> None:
        self.emit([tup["word"].upper()])


def test_a_bolt_may_name_what_only_type_checkers_import():
    builder = TopologyBuilder("upper")
    builder.set_spout("words", IterableSpout(["a"], outputs=["word"]))
    builder.set_bolt("upper", Upper()).shuffle_grouping("words")
    assert run_topology(builder.create_topology()).emitted("upper") == [("A",)]


def count_columns(rows: pd.DataFrame) -> list[dict]:
    return [{"columns": rows.shape[1]}]


def count_aliased_columns(rows: Frame) -> list[dict]:
    return count_columns(rows)


@pytest.mark.parametrize("function", [count_columns, count_aliased_columns])
def test_a_batch_is_a_data_frame_although_only_type_checkers_import_pandas(function):
    builder = StreamBuilder("batches")
    builder.source([{"a": 1, "b": 2}]).map_batches(function).write(PrintSink())
    assert run_topology(builder.create_topology()).written() == [{"columns": 2}]
