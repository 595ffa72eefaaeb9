"""A row that was being executed at two crashes is refused; all others are not."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import numpy as np
import pandas as pd
import pytest

from rainband.errors import FailTuple, FailWorker
from rainband.runtime.host.directories import EXECUTING, forget_executing, was_unproven
from rainband.worker.process.poison_rows import CAREFUL_S, REFUSING_S, ExecutingRows, row_of, rows_in


class Process:
    """One worker process after the other on port 1. `crash` is the end of one within a call for `row`."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.now = 0.0

    def start(self, port: int = 1) -> ExecutingRows | None:
        return ExecutingRows.after_crash(self.home, port, lambda: self.now)

    def crash(self, row: object, port: int = 1) -> None:
        rows = self.start(port)
        if rows is not None:
            rows.begin(row_of("bolt", tuple_of(row)))


def tuple_of(row: object) -> Any:
    return SimpleNamespace(values=(row,))


@pytest.fixture
def process(tmp_path: Path) -> Process:
    return Process(tmp_path)


def test_a_row_is_refused_after_its_third_kill(process: Process) -> None:
    process.crash("bad")
    process.crash("bad")
    rows = process.start()
    assert rows is not None
    seen: list[object] = []
    execute = rows.wrap_execute("bolt", 1, lambda tup: seen.append(tup.values[0]))
    execute(tuple_of("bad"))
    rows.begin(row_of("bolt", tuple_of("bad")))
    rows = process.start()
    assert rows is not None
    execute = rows.wrap_execute("bolt", 1, lambda tup: seen.append(tup.values[0]))
    with pytest.raises(FailTuple, match="2 worker processes crashed"):
        execute(tuple_of("bad"))
    execute(tuple_of("good"))
    rows.wrap_execute("another", 1, lambda tup: seen.append(tup.values[0]))(tuple_of("bad"))
    assert seen == ["bad", "good", "bad"]


def test_a_ban_ends_although_its_row_keeps_coming_and_no_row_is_hashed_afterwards(process):
    for _ in range(3):
        process.crash("bad")
    executed = []
    execute = process.start().wrap_execute("bolt", 1, executed.append)
    while process.now < REFUSING_S:
        with pytest.raises(FailTuple):
            execute(tuple_of("bad"))
        process.now += 60
    without_values = object()
    execute(tuple_of("bad"))
    execute(without_values)
    assert executed == [tuple_of("bad"), without_values]


def test_a_crash_shows_whether_its_component_had_completed_a_row(process):
    process.start()
    rows = process.start()
    unproven = []
    for component in ("parse", "parse", "model", "model"):
        rows.wrap_execute(component, 1, lambda tup: unproven.append(was_unproven(process.home, 1)))(tuple_of(1))
    assert unproven == [True, False, True, False]


def test_crashes_of_all_workers_of_a_host_count(process: Process) -> None:
    for port in (1, 1, 2, 2):
        process.crash("bad", port)
    process.crash("innocent", 1)
    rows = process.start(2)
    assert rows is not None
    with pytest.raises(FailTuple):
        rows.calls_for("bolt", tuple_of("bad"))
    rows.calls_for("bolt", tuple_of("innocent"))


def test_a_kill_from_outside_condemns_nobody(process: Process) -> None:
    for _ in range(5):
        process.crash("slow")
        process.crash("slow")
        forget_executing(process.home, 1)
    assert process.start() is None


def test_a_batch_is_executed_row_by_row_as_long_as_we_are_careful(process: Process) -> None:
    process.crash("bad")
    process.crash("bad")
    rows = process.start()
    assert rows is not None
    sizes: list[int] = []

    async def execute(tups: list[Any]) -> None:
        sizes.append(len(tups))

    asyncio.run(rows.wrap_execute("bolt", 1, execute)([tuple_of(1), tuple_of(2)]))
    rows.wrap_execute("bolt", 1, lambda tups: sizes.append(len(tups)))([tuple_of(1), tuple_of(2)])
    process.now += CAREFUL_S
    asyncio.run(rows.wrap_execute("bolt", 1, execute)([tuple_of(1), tuple_of(2)]))
    assert sizes == [1, 1, 1, 1, 2]


def test_rows_that_were_in_flight_at_a_crash_run_one_after_the_other(process: Process) -> None:
    process.crash("first")
    rows = process.start()
    assert rows is not None
    for row in range(4):
        rows.begin(row_of("bolt", tuple_of(row)))
    rows = process.start()
    assert rows is not None
    seen: list[object] = []

    async def execute(tup: Any) -> None:
        seen.append(tup.values[0])
        if tup.values[0] == 2:
            process.now += CAREFUL_S  # it never returns, but the others do not wait forever
            await forever.wait()
        await asyncio.sleep(0)
        seen.append("end")

    async def all_at_once() -> None:
        call = rows.wrap_execute("bolt", 1, execute)
        calls = [asyncio.create_task(call(tuple_of(row))) for row in (0, 1, 2, 3, "another")]
        await asyncio.wait([calls[number] for number in (0, 1, 3, 4)])
        forever.set()
        await calls[2]

    forever = asyncio.Event()
    asyncio.run(all_at_once())
    assert seen == ["another", "end", 0, "end", 1, "end", 2, 3, "end", "end"]


def crash_in_batch(rows, deadly):
    """Returns the size of the call that crashes."""
    for batch, recorded in rows.calls_for("bolt", [tuple_of(number) for number in range(4)]):
        places = [rows.begin(row) for row in recorded]
        if tuple_of(deadly) in batch:
            return len(batch)
        rows.end(places)
    return 0


def test_batches_stay_whole_until_one_crashes_also_after_a_slow_start(process):
    process.start()
    for size in (4, 1):
        rows = process.start()
        process.now += 2 * CAREFUL_S
        assert crash_in_batch(rows, 2) == size
    assert process.start().refused == {row_of("bolt", tuple_of(2))}


def test_a_batch_that_crashes_two_workers_condemns_none_of_its_rows(process):
    for rows in [process.start(port) for port in (1, 2, 1, 2)][2:]:
        crash_in_batch(rows, 2)
    process.start(1)
    rows = process.start(2)
    assert (len(rows.suspects), len(rows.refused)) == (4, 0)


class Opaque:
    def __init__(self, value):
        self.value = value


@pytest.mark.parametrize("wrap", [np.asarray, pd.DataFrame, Opaque, lambda array: {"images": (array,)}])
def test_rows_are_identified_by_their_full_content(wrap):
    arrays = [np.zeros((100, 30)) for _ in range(3)]
    arrays[2][50, 15] = 1
    values = [wrap(array) for array in arrays]
    one, same, other = [row_of("bolt", tuple_of(value)) for value in values]
    assert one == same != other


def test_the_order_of_a_set_does_not_count():
    one, same = map(set, ([0, 8], [8, 0]))
    assert list(one) != list(same)
    assert row_of("bolt", tuple_of(one)) == row_of("bolt", tuple_of(same))


STICKY = RuntimeError("CUDA error: device-side assert triggered")
CUBLAS = RuntimeError("CUDA error: CUBLAS_STATUS_EXECUTION_FAILED when calling `cublasSgemm`")


@pytest.mark.parametrize(
    ("errors", "blamed"),
    [
        ([None, STICKY], 1),
        ([FailWorker("the device is lost")], 0),
        ([CUBLAS, CUBLAS, STICKY], 0),
        ([CUBLAS, None, STICKY], 2),
        ([ValueError("a bad row"), STICKY], 1),
    ],
)
def test_the_row_that_has_broken_the_process_stays_recorded(process, tmp_path, errors, blamed):
    def call(tup):
        if error := errors[tup.values[0]]:
            raise error

    process.start()
    execute = process.start().wrap_execute("bolt", 1, call)
    for number in range(len(errors)):
        with suppress(Exception):
            execute(tuple_of(number))
    assert rows_in(tmp_path / f"{EXECUTING}-1") == {row_of("bolt", tuple_of(blamed))}
