"""Errors are grouped by the line that raised them, and none is forgotten."""

from __future__ import annotations

import json
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rainband import Tuple
from rainband.records.heartbeats import ErrorRecord
from rainband.runtime.health.error_causes import by_cause, cause_in, cause_of, thinned


def parse(text: str) -> object:
    return json.loads(text)


def raised(text: str) -> BaseException:
    try:
        parse(text)
    except ValueError as error:
        return error
    raise AssertionError(text)


def test_the_cause_is_the_last_line_of_the_users_own_code() -> None:
    line = parse.__code__.co_firstlineno + 1
    assert cause_of(raised("{")) == cause_of(raised("a longer one")) == f"JSONDecodeError in test_causes.py:{line}"
    assert cause_of(ValueError("never raised")) == "ValueError"


def test_compiled_code_is_not_the_users_own() -> None:
    with pytest.raises(KeyError) as caught:
        Tuple.of([1], ["cents"])["cent"]
    assert cause_of(caught.value) == f"UnknownField in test_causes.py:{caught.tb.tb_lineno}"


def test_a_frame_with_the_relative_path_of_compiled_code_is_skipped() -> None:
    with pytest.raises(KeyError) as caught:
        exec(compile("{}['cent']", "rainband/topology/tuples.py", "exec"))
    assert cause_of(caught.value) == f"KeyError in test_causes.py:{caught.tb.tb_lineno}"


def test_ends_of_workers_are_alike_whatever_their_pid() -> None:
    texts = [f"worker {number} on h:6700 ended: exit code 1" for number in (17, 18, 19)]
    ends = [ErrorRecord("__system", 0, "h", 1, float(at), text) for at, text in enumerate(texts, 1)]
    (group,) = by_cause(ends)
    assert (group.count, group.first_at, group.at, group.error) == (3, 1.0, 3.0, texts[2])
    assert cause_in(ends[0]) == "worker N on h:N ended: exit code N"


RECORDS = st.builds(
    ErrorRecord,
    st.sampled_from("ab"),
    st.just(1),
    st.just("h"),
    st.just(1),
    st.floats(1, 100),  # 0 stands for no time
    st.just("E"),
    count=st.integers(1, 9),
    cause=st.sampled_from(["x", "y", "z"]),
)


@pytest.mark.slow
@given(st.lists(RECORDS, min_size=1), st.randoms())
def test_the_order_in_which_workers_report_does_not_matter(errors: list[ErrorRecord], random: Random) -> None:
    mixed = random.sample(errors, len(errors))
    times = {(e.component, e.cause): (e.count, e.first_at or e.at, e.at) for e in by_cause(errors)}
    assert {(e.component, e.cause): (e.count, e.first_at or e.at, e.at) for e in by_cause(mixed)} == times


def counts(errors: list[ErrorRecord]) -> dict[tuple[str, str], int]:
    """How many there were of each cause."""
    return {(error.component, error.cause): error.count for error in by_cause(errors)}


@pytest.mark.slow
@given(st.lists(RECORDS), st.integers(6, 12))
def test_too_many_are_joined_and_never_dropped(errors: list[ErrorRecord], most: int) -> None:
    """Six causes at most here, so that each can stay."""
    kept = thinned(errors, most)
    assert len(kept) == min(len(errors), most)
    assert counts(kept) == counts(errors)
