"""Sums, merges, masking and Prometheus metrics follow from the kind of each statistic."""

from typing import Annotated

import msgspec
import pytest

from rainband.core.metrics.summary import component_statistics
from rainband.nimbus.reporting.report_sums import lasting, minus, plus, without_histograms
from rainband.records.heartbeats import TASK_MEASURES, TaskCount, WorkerHeartbeat, WorkerState
from rainband.records.measures import Counter, Text, check_exports, collect_measures
from rainband.records.record import Record
from rainband.records.statistics import ComponentStatistics, TaskStatistics
from rainband.ui.metric_names import METRICS, name_exports

TEXTS = [name for name, measure in TASK_MEASURES.items() if isinstance(measure, Text) and measure.is_stripped]


def test_a_field_without_a_kind_is_refused():
    class Counts(Record, frozen=True):
        sent: Annotated[int, Counter("Tuples sent")] = 0
        forgotten: int = 0

    with pytest.raises(TypeError, match=r"Counts\.forgotten needs one kind"):
        collect_measures(Counts)


def test_sums_of_all_fields_can_be_decoded_again():
    empty = TaskCount(1, "count")
    defaults = {name: getattr(empty, name) for name in TaskCount.__struct_fields__}
    numbers = {name: type(value)(1) for name, value in defaults.items() if isinstance(value, int | float)}
    count = msgspec.structs.replace(empty, **numbers)
    for total in plus(count, count), minus(count, count), lasting(plus(count, count)):
        assert msgspec.msgpack.decode(msgspec.msgpack.encode(total), type=TaskCount) == total


def test_tasks_are_merged_by_kind():
    first = TaskCount(1, "call", executed=2, queued=1, row_age_s=3.0, advice="Wait.", dead_letter_errors=("B",))
    second = TaskCount(2, "call", executed=5, queued=4, row_age_s=1.0, advice="Wait.", throttled=True, dead_letters=9)
    merged = component_statistics("call", "bolt", 2, [first, second], [], {})
    assert (merged.executed, merged.queued, merged.row_age_s, merged.throttled) == (7, 5, 3.0, True)
    assert (merged.advice, merged.dead_letter_errors, merged.longest_call_s) == ("Wait.", ("B",), None)
    assert merged.dead_letters == 0  # they come from the tallies


@pytest.mark.parametrize("name", TEXTS)
def test_no_text_shows_a_password(name):
    count = TaskCount(1, "call", **{name: "cannot reach postgresql://shop:secret@db/orders"})
    beat = WorkerHeartbeat("t-1", 6700, 1, 1, 1, WorkerState.RUNNING, tasks=(count,))
    shown = [component_statistics("call", "bolt", 1, [count], [], {}), without_histograms(beat)]
    assert b"secret" not in msgspec.json.encode(shown)


@pytest.mark.parametrize(("level", "record"), [("component", ComponentStatistics), ("task", TaskStatistics)])
def test_each_exported_statistic_has_a_public_field(level, record):
    assert set(name_exports(level)) <= set(record.__struct_fields__)


def test_a_statistic_that_is_exported_without_its_field_is_refused():
    measures = {"forgotten": Counter("Tuples forgotten", export="component")}
    check_exports(measures, "task", TaskStatistics)
    with pytest.raises(TypeError, match="forgotten is exported for each component, so ComponentStatistics needs"):
        check_exports(measures, "component", ComponentStatistics)


def test_names_and_help_of_metrics_are_derived():
    assert METRICS["component_emitted_total"] == ("counter", "Tuples that the component emitted")
    assert METRICS["task_emitted_total"] == ("counter", "Tuples that the task emitted")
    assert METRICS["task_queued"] == ("gauge", "Tuples waiting for a call")
