"""run_bolt: one bolt, some rows, what it emits."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

import pytest

from rainband import (
    Bolt,
    FailTuple,
    InvalidTopology,
    JoinBolt,
    ManualBolt,
    Spout,
    State,
    StatefulBolt,
    TopologyContext,
    Tuple,
    run_bolt,
)
from rainband.errors import StateRefused


class Split(Bolt):
    outputs = {"default": ("word",), "empty": ("line",)}

    def __init__(self) -> None:
        self.lines = 0
        self.log: list[str] = []
        self.unpicklable = (n for n in range(3))

    def prepare(self, context: TopologyContext) -> None:
        self.log.append(f"prepare {context.component}")

    def execute(self, tup: Tuple) -> None:
        self.lines += 1
        line = tup["line"]
        assert isinstance(line, str)
        if not line:
            self.emit([line], stream="empty")
        for word in line.split():
            self.emit([word])

    def cleanup(self) -> None:
        self.log.append("cleanup")


class Picky(ManualBolt):
    """Acks even numbers, fails odd ones, counts at each tick."""

    outputs = ("n",)

    def __init__(self) -> None:
        self.n = 0

    def execute(self, tup: Tuple) -> None:
        value = tup[0]
        assert isinstance(value, int)
        self.n += 1
        if value % 2:
            self.fail(tup)
        else:
            self.emit([value], anchors=tup)
            self.ack(tup)

    def tick(self) -> None:
        self.emit([-self.n], anchors=())


class Later(Bolt):
    outputs = ("n",)

    async def execute(self, tup: Tuple) -> None:
        await asyncio.sleep(60)
        if tup[0] == 2:
            raise FailTuple
        self.emit([tup[0]])


class Broken(Bolt):
    def prepare(self, context: TopologyContext) -> None:
        raise OSError("no database")

    def execute(self, tup: Tuple) -> None: ...


class NoBolt(Spout):
    outputs = ("n",)

    def next_tuple(self) -> None: ...


def test_it_runs_the_very_instance() -> None:
    split = Split()
    run = run_bolt(split, [["a b"], [""], ["c"]], fields=["line"])
    assert run == [("a",), ("b",), ("c",)]
    assert run.emitted("empty") == [("",)]
    assert run.acked == [("a b",), ("",), ("c",)]
    assert run.failed == []
    assert split.lines == 3
    assert split.log == ["prepare bolt", "cleanup"]


def test_the_instance_is_left_as_it_was_found() -> None:
    split = Split()
    run_bolt(split, [["a"]], fields=["line"])
    assert "emit" not in vars(split)
    assert run_bolt(split, [["b"]], fields=["line"]) == [("b",)]
    assert split.lines == 2


def test_manual_acks_and_ticks() -> None:
    run = run_bolt(Picky(), [[1], [2], [4]], ticks=2)
    assert run == [(2,), (4,), (-3,), (-3,)]
    assert run.acked == [(2,), (4,)]
    assert run.failed == [(1,)]


def test_an_async_bolt_in_virtual_time() -> None:
    run = run_bolt(Later(), [[1], [2], [3]], config={"topology.message.timeout.secs": 100})
    assert run == [(1,), (3,)]
    assert run.failed == [(2,)]


def test_errors_are_raised() -> None:
    with pytest.raises(OSError, match="no database"):
        run_bolt(Broken(), [["a"]])
    with pytest.raises(KeyError, match=r"stream 'default' of 'source' has no field 'line', only \['value0'\]"):
        run_bolt(Split(), [["a"]])


def test_rows_may_come_from_a_named_component() -> None:
    class Who(Bolt):
        outputs = ("who", "fields")

        def execute(self, tup: Tuple) -> None:
            self.emit([tup.component, tup.fields])

    assert run_bolt(Who(), [[1, 2]], fields=["a", "b"], component="orders") == [("orders", ("a", "b"))]


@pytest.mark.parametrize(
    ("bolt", "rows", "fields", "problem"),
    [
        (Split, [["a"]], ["line"], "Split is a class, not an instance"),
        (NoBolt(), [["a"]], ["line"], "NoBolt is a spout"),
        (Split(), "a b", ["line"], "rows is 'a b'"),
        (Split(), ["a b"], ["line"], "row 0 is 'a b'"),
        (Split(), [["a", "b"]], ["line"], r"row 0 has 2 values for \['line'\]"),
        (Split(), [["a"]], "line", "fields is 'line'"),
    ],
)
def test_what_makes_no_sense_is_refused(bolt: Bolt, rows: list[list[str]], fields: list[str], problem: str) -> None:
    with pytest.raises(InvalidTopology, match=problem):
        run_bolt(bolt, rows, fields=fields)


class Sorts(Bolt):
    outputs = {"short": ("word",), "long": ("word",)}

    def execute(self, tup: Tuple) -> None:
        self.emit(tup.values, stream="short" if len(tup[0]) < 4 else "long")


def test_a_bolt_without_a_default_stream_emits_nothing_there() -> None:
    run = run_bolt(Sorts(), [["a"], ["abcd"]])
    assert run == []
    assert (run.emitted("short"), run.emitted("long")) == ([("a",)], [("abcd",)])


def test_the_rows_after_one_with_a_refused_key_still_come():
    seen = run_bolt(Split(), [["a", []], ["b", 1]], fields=["line", "id"], key=["id"], raise_errors=False)
    assert (seen, len(seen.errors)) == ([("b",)], 1)


@dataclass
class Order:
    item: str
    cents: int | None


class Receipt(Bolt):
    outputs = ("item", "cents")

    def execute(self, order):
        self.emit([order["item"], order["cents"]])


def test_rows_may_be_dicts_and_models() -> None:
    rows = [{"cents": 3, "item": "tea"}, Order("jam", 4), {"item": "air"}]
    assert run_bolt(Receipt(), rows) == [("tea", 3), ("jam", 4), ("air", None)]
    with pytest.raises(InvalidTopology, match=r"no row has the fields \['cent'\]"):
        run_bolt(Receipt(), rows, fields=["item", "cent"])


def test_a_change_of_shared_state_points_to_a_broadcast() -> None:
    class Screen(StatefulBolt):
        limit = State(100, shared=True)

        def execute(self, tup: Tuple) -> None:
            self.limit = tup["limit"]

    with pytest.raises(StateRefused, match="To broadcast an input"):
        run_bolt(Screen(), [{"limit": 5}])


class Delivered(JoinBolt):
    outputs = ("parcel", "after_s")
    left = "sent"
    right = ("scans", "door")
    within_s = (0, 60)
    lateness_s = 0

    def match(self, sent: Tuple, scan: Tuple) -> None:
        self.emit([sent["parcel"], scan.time - sent.time])

    def unmatched(self, tup: Tuple) -> None:
        self.emit([*self.key, None])


SENT = [{"parcel": "a", "at": 0}, {"parcel": "b", "at": 100}, {"parcel": "c", "at": 200}]


def test_the_inputs_of_a_join_are_merged_by_event_time() -> None:
    door = Delivered.right
    run = run_bolt(
        Delivered(),
        {"sent": SENT, door: [["a", 30], ["c", 210]]},
        fields={door: ["code", "seen"]},
        key={"sent": ["parcel"], door: ["code"]},
        event_time={"sent": "at", door: "seen"},
    )
    assert sorted(run) == [("a", 30), ("b", None), ("c", 10)]
    assert run.late == []


def test_an_input_may_be_empty() -> None:
    run = run_bolt(Delivered(), {"sent": SENT, Delivered.right: []}, key=["parcel"], event_time="at")
    assert run == [("a", None), ("b", None), ("c", None)]


def test_an_input_without_a_key_is_broadcast() -> None:
    class Screen(StatefulBolt):
        outputs = ("parcel",)
        limit = State(1000, shared=True)

        def execute(self, tup: Tuple) -> None:
            if tup.component == "rules":
                self.limit = tup["limit"]
            elif tup["at"] < self.limit:
                self.emit(self.key)

    rows = {"sent": SENT, "rules": [{"limit": 150, "at": 50}]}
    assert run_bolt(Screen(), rows, key={"sent": ["parcel"]}, event_time="at") == [("a",), ("b",)]


@pytest.mark.parametrize("event_time", [None, "at"])
@pytest.mark.parametrize("names", [("rules", "rows"), ("limits", "rows"), ("rows", "limits")])
def test_ties_between_inputs_go_by_the_order_of_the_dict(names, event_time) -> None:
    class Name(StatefulBolt):
        outputs = ("input",)

        def execute(self, tup: Tuple) -> None:
            self.emit([tup.component])

    run = run_bolt(Name(), {name: [{"at": 1}, {"at": 2}] for name in names}, event_time=event_time)
    assert [name for (name,) in run] == [*names, *names]


def test_ticks_wait_for_all_inputs() -> None:
    class Total(Bolt):
        outputs = ("count",)
        count = 0

        def execute(self, tup: Tuple) -> None:
            self.count += 1

        def tick(self) -> None:
            self.emit([self.count])

    assert run_bolt(Total(), {"few": [[1]], "many": [[2]] * 5}, ticks=1) == [(6,)]


@pytest.mark.parametrize(
    ("rows", "options", "message"),
    [
        (SENT, {}, "Pass the rows by input: {'sent': [...], ('scans', 'door'): [...]}"),
        ({}, {}, "rows names no input"),
        ({"sent": SENT, "scans": []}, {"key": {"snet": ["parcel"]}}, "Did you mean 'sent'?"),
        ({"sent": SENT, "scans": ["a"]}, {}, "input 'scans': row 0 is 'a'"),
        ({"sent": SENT, "scans": []}, {}, "does not subscribe to 'scans' stream 'door'"),
        ({"sent": SENT, "scans": []}, {"key": "parcel, at"}, "Write ['parcel', 'at']"),
        ({"scans": [], ("scans", "door"): []}, {}, "two streams of one component"),
    ],
)
def test_wrong_inputs_are_named(rows, options, message) -> None:
    with pytest.raises(InvalidTopology) as raised:
        run_bolt(Delivered(), rows, **options)
    assert message in str(raised.value)


def test_a_row_without_its_list_is_not_taken_for_named_inputs():
    with pytest.raises(InvalidTopology, match=r"rows is \{'line': 'the rain'\}. Use a list of rows"):
        run_bolt(Split(), {"line": "the rain"})
