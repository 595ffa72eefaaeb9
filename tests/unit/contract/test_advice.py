"""Mistakes whose own message does not lead to the fix are told with it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from rainband import Bolt, Spout, Tuple, run_bolt
from rainband.errors import InvalidTopology
from rainband.topology.checks import advice


class Does(Bolt):
    """Whatever it is given, with itself and the tuple."""

    outputs = ("value",)

    def __init__(self, act: Callable[[Any, Tuple], object]) -> None:
        self.act = act

    def execute(self, tup: Tuple) -> None:
        self.act(self, tup)


async def fetch() -> int:
    return 1


def emit_coroutine(bolt: Does, tup: Tuple) -> None:
    waiting = fetch()
    try:
        bolt.emit([waiting])
    finally:
        waiting.close()


@pytest.mark.parametrize(
    ("act", "fix"),
    [
        (lambda bolt, tup: tup.line, 'Read a field of a tuple with tup["line"]'),
        (emit_coroutine, "Write await before the call that returned it"),
        (lambda bolt, tup: bolt.emit([(n for n in (1, 2))]), "Wrap it in list(...)"),
        (lambda bolt, tup: bolt.emit([tup]), "Emit tup.values, not tup"),
        (lambda bolt, tup: bolt.emit(tup), "Emit tup.values, not tup"),
    ],
)
def test_the_fix_is_in_the_record_and_in_what_a_test_raises(act: Callable[[Any, Tuple], object], fix: str) -> None:
    (error,) = run_bolt(Does(act), [["a b"]], fields=["line"], raise_errors=False).errors
    assert error.error.endswith(f". {fix}")
    with pytest.raises((AttributeError, TypeError, ValueError)) as caught:
        run_bolt(Does(act), [["a b"]], fields=["line"])
    assert fix in "\n".join([str(caught.value), *caught.value.__notes__])


def test_workers_say_where_they_looked_for_a_relative_path() -> None:
    for path, in_copy, said in (("../a.log", True, True), ("/a.log", True, False), ("../a.log", False, False)):
        with pytest.raises(FileNotFoundError) as caught:
            open(f"{path}/none")
        assert bool(advice.of_error(caught.value, in_copy)) is said
    assert advice.of_error(FileNotFoundError("of a user's own"), True) == ""


def test_a_spout_is_tested_by_another_function() -> None:
    class Rows(Spout):
        outputs = ("row",)

        def next_tuple(self) -> None:
            self.finish()

    with pytest.raises(InvalidTopology, match=r"Rows is a spout, .* Use complete_topology"):
        run_bolt(Rows(), [["a"]])  # type: ignore[arg-type]
