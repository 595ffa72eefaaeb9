"""A function that changes a variable outside itself gets a warning when `-p` divides its step."""

import logging
import os
import re
from functools import partial
from itertools import count
from types import SimpleNamespace

import pytest

from rainband.sql import Query
from rainband.streams import StreamBuilder
from rainband.topology.checks.scaling_advice import describe_division
from rainband.topology.traits.outer_variables import find_changed_variable

SEEN = set()
COUNTS = {"rows": 0}
NAMES = ["first"]
NUMBERS = count()
TALLY = SimpleNamespace(rows=0)
RATES = {"EUR": 1.1}
WORD = re.compile(r"\w+")
total = 0


def add_to_total(row):
    global total
    total += row


def count_in_dict(row: int) -> int:
    COUNTS["rows"] += 1
    return row


def count_in_object(row):
    TALLY.rows += 1


def remember_in_default(row, earlier=[0]):  # noqa: B006
    earlier.append(row)


def remember_in_argument(earlier, row):
    earlier[0] = row


def make_counter():
    rows = 0

    def count_row(row):
        nonlocal rows
        rows += 1

    return count_row


def call_helper(row):
    return count_in_dict(row)


class Visitors:
    def __init__(self):
        self.seen = {"admin"}

    def is_known(self, user):
        return user in self.seen

    def is_new(self, user):
        is_known = self.is_known(user)
        self.remember(user)
        return not is_known

    def remember(self, user):
        self.seen.add(user)


VISITORS = Visitors()
LOG = logging.getLogger(__name__)


@pytest.mark.parametrize(
    ("function", "variable"),
    [
        (add_to_total, "total"),
        (count_in_dict, "COUNTS"),
        (count_in_object, "TALLY"),
        (remember_in_default, "earlier"),
        (partial(remember_in_argument, [0]), "earlier"),
        (make_counter(), "rows"),
        (call_helper, "COUNTS"),
        (lambda row: row in SEEN, "SEEN"),
        (lambda row: NAMES.append(row), "NAMES"),
        (lambda rows: [next(NUMBERS) for _ in rows], "NUMBERS"),
        (lambda row: VISITORS.is_new(row["user"]), "VISITORS"),
        (lambda row: VISITORS.seen.add(row), "VISITORS"),
    ],
)
def test_a_changed_variable_is_found(function, variable):
    assert find_changed_variable([function]) == variable


def convert(row):
    row["cents"] = RATES[row["currency"]] * row["cents"]
    words = []
    words.extend(WORD.findall(row["text"]))
    names = NAMES.copy()
    names.append(row)
    return sum(len(word) for word in words)


@pytest.mark.parametrize("function", [convert, str.upper, len, None, partial(round, ndigits=2)])
def test_reading_outer_variables_and_changing_local_ones_is_fine(function):
    assert find_changed_variable([function]) == ""


def test_an_object_that_is_only_read_or_belongs_to_a_library_is_fine():
    assert find_changed_variable([lambda row: VISITORS.is_known(row["user"])]) == ""
    assert find_changed_variable([lambda row: LOG.info(os.environ.get(row))]) == ""


def count_tasks_of_step(**options):
    builder = StreamBuilder("shop", {"topology.parallelism": 2})
    builder.source([1, 2]).map(count_in_dict, **options).print()
    return builder.create_topology().plan.components["count_in_dict"].tasks


def test_one_number_leaves_such_a_step_one_task_unless_it_is_marked(monkeypatch):
    assert count_tasks_of_step() == 1
    assert count_tasks_of_step(parallelism=2) == 2
    monkeypatch.setattr(count_in_dict, "divisible", True, raising=False)
    assert count_tasks_of_step() == 2


@pytest.mark.slow
def test_it_leaves_a_query_with_such_a_function_one_task_and_says_why(tmp_path):
    (tmp_path / "in.jsonl").write_text('{"n": 1}\n')
    script = f"SET topology.parallelism = 2; SELECT n, sum(count_in_dict(n)) FROM '{tmp_path}/in*.jsonl' GROUP BY n"
    plan = Query(script, functions=[count_in_dict]).topology().plan
    assert {component.tasks for component in plan.components.values() if component.kind == "bolt"} == {1}
    assert "changes the variable 'COUNTS'" in "".join(describe_division(plan))
