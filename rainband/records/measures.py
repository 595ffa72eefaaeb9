"""The kinds of statistics that a task reports. Each field of `TaskCount` is annotated with one.

A kind says whether the value outlives its worker, how the tasks of a component are merged, and whether the raw value is
shown. Everything else is derived from it: sums (`nimbus/reporting/report_sums.py`), the fields of `TaskStatistics` and
`ComponentStatistics` that have the same name (`core/metrics/summary.py`), and Prometheus metrics
(`ui/metric_names.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Any

from rainband.core.hints import read_field_types
from rainband.errors.passwords import without_passwords
from rainband.models import field_names


@dataclass(frozen=True)
class Measure:
    """The description and behavior of one statistic."""

    description: str
    """What it measures. It is also the help text in Prometheus."""
    _: KW_ONLY
    export: str = ""
    """The levels at which Prometheus gets it: "component", "task" or "component task"."""
    task_description: str = ""
    """The help text of the task's metric, if it differs."""
    is_cumulative: bool = False
    """Whether it counts since the worker started, so that the values of successive workers add up."""
    is_merged: bool = True
    """Whether `merge` fills the fields of the same name in the statistics of tasks and components."""
    is_stripped: bool = False
    """Whether the heartbeats in `Statistics.workers` omit it, because it is large or may contain a password."""

    def merge(self, values: Sequence[Any]) -> Any:
        """Return the value of a component from the values of its tasks, or None for the field's default."""
        return sum(values)


@dataclass(frozen=True, kw_only=True)
class Counter(Measure):
    """A total that only grows. Tasks are summed."""

    is_cumulative: bool = True


@dataclass(frozen=True, kw_only=True)
class Level(Measure):
    """A current amount. Tasks are summed."""


@dataclass(frozen=True, kw_only=True)
class Highest(Measure):
    """A current amount, or None if it is unknown. The highest task counts."""

    def merge(self, values: Sequence[float | None]) -> float | None:
        return max((value for value in values if value is not None), default=None)


@dataclass(frozen=True, kw_only=True)
class Flag(Measure):
    """A current condition. It holds for a component if it holds for any task."""

    def merge(self, values: Sequence[bool]) -> bool:
        return any(values)


@dataclass(frozen=True, kw_only=True)
class Text(Measure):
    """A current message. A component shows the first one, without passwords and cut to `length_max` characters."""

    is_stripped: bool = True
    length_max: int = 500

    def merge(self, values: Sequence[str]) -> str:
        return without_passwords(next(filter(None, values), ""))[: self.length_max]


@dataclass(frozen=True, kw_only=True)
class Histogram(Measure):
    """Counts by bucket (`core/metrics/histogram.py`), which only grow. Statistics show their quantiles."""

    is_cumulative: bool = True
    is_merged: bool = False
    is_stripped: bool = True


@dataclass(frozen=True, kw_only=True)
class Custom(Measure):
    """Any other value. Tasks are merged by `merge_with`, or else by the code that reads the field."""

    merge_with: Callable[[Sequence[Any]], Any] | None = None

    def __post_init__(self) -> None:
        object.__setattr__(self, "is_merged", self.merge_with is not None)

    def merge(self, values: Sequence[Any]) -> Any:
        assert self.merge_with is not None
        return self.merge_with(values)


def join_distinct(texts: Sequence[str]) -> str:
    """Join the different texts with spaces, in order."""
    return " ".join(dict.fromkeys(filter(None, texts)))


def sum_if_known(values: Sequence[int | None]) -> int | None:
    """Return the sum, or None if a task has not reported its value."""
    known = [value for value in values if value is not None]
    return sum(known) if known and len(known) == len(values) else None


def unite(groups: Sequence[Sequence[str]]) -> tuple[str, ...]:
    """Return the names that are in any group, sorted."""
    return tuple(sorted({name for group in groups for name in group}))


def collect_measures(record: type) -> dict[str, Measure]:
    """Return the kind of each field of a record. Raises TypeError if a field has none."""
    measures = {}
    for name, annotation in read_field_types(record, field_names(record)).items():
        kinds = [note for note in getattr(annotation, "__metadata__", ()) if isinstance(note, Measure)]
        if len(kinds) != 1:
            raise TypeError(
                f"{record.__name__}.{name} needs one kind from rainband.records.measures, "
                'as in Annotated[int, measures.Counter("What it counts")]'
            )
        measures[name] = kinds[0]
    return measures


def check_exports(measures: dict[str, Measure], level: str, record: type) -> None:
    """Raise TypeError if a statistic is exported at `level`, but `record`, which Prometheus reads, lacks its field."""
    for name, measure in measures.items():
        if level in measure.export.split() and not hasattr(record, name):
            raise TypeError(f"{name} is exported for each {level}, so {record.__name__} needs a field of that name")
