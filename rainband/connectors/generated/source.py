"""`GeneratedSpout` makes up rows, so that a job can be tried without a server or a file."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from math import floor, inf
from typing import Any, NamedTuple, override

from rainband import EventTime, UsageError
from rainband.connectors.generated.fake_values import PlausibleField
from rainband.formats.fields import Fields
from rainband.sources.built_in import BuiltInSource
from rainband.sources.contract import Block, Reader
from rainband.sources.spout import Model, SourceSpout
from rainband.topology.traits.divisions import ONE_PARTITION
from rainband.topology.traits.source_traits import SourceTraits

RATE = 10
BOUNDED_ROWS = 1000
FIXED_START_S = 1_735_689_600  # 2025-01-01, in UTC


@dataclass
class Order:
    id: int
    created: datetime
    customer_id: int
    region: str
    item: str
    quantity: int
    cents: int


@dataclass
class Click:
    created: datetime
    user: str
    page: str
    country: str
    latency_ms: int


@dataclass
class Reading:
    created: datetime
    room: str
    celsius: float
    humidity: int


EXAMPLES: dict[str, type[Any]] = {"orders": Order, "clicks": Click, "readings": Reading}


class GeneratedSpout(SourceSpout[Model]):
    """Generates sample data at `rate` rows per second, and finishes after `rows` rows if that is set.

    The source is replayable. Its fields come from a built-in `example`: "orders", "clicks" or "readings".
    Alternatively, define your own with `outputs` or `of`. Values are derived from the field's name and type, the `seed`
    and the row number. `choices` overrides the values of individual fields with a list, a range, or a string such as
    "tea, jam" or "1..100".

    Unless you set `event_time`, the first datetime field is the event time, which starts now or at `start`. The rate
    defaults to 10. If you set `rows` but no rate, all rows are emitted immediately, and event time starts on
    2025-01-01.

    >>> builder = TopologyBuilder("prices")
    >>> builder.set_spout("prices", GeneratedSpout(outputs=["id", "item"], choices={"item": ["tea"]}, rows=2))
    >>> complete_topology(builder.create_topology()).emitted("prices")
    [(1, 'tea'), (2, 'tea')]
    """

    _is_in_memory = True  # so `run_topology` lets it run

    def __init__(
        self,
        example: str = "",
        *,
        rate: float | None = None,
        rows: int | None = None,
        seed: int = 0,
        start: str | datetime | None = None,
        choices: Mapping[str, Sequence[Any] | str] | None = None,
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        event_time: str | EventTime | Callable[..., object] | None = None,
    ) -> None:
        if rate is not None and not (type(rate) in (int, float) and 0 < rate < inf):
            raise UsageError(f"GeneratedSpout: rate is {rate!r:.80}", "Use a positive number of rows per second")
        if rows is not None and not (type(rows) is int and rows >= 0):
            raise UsageError(f"GeneratedSpout: rows is {rows!r:.80}", "Use a whole number, or leave it out")
        if not isinstance(choices, Mapping | None):
            raise UsageError(f"GeneratedSpout: choices is {choices!r:.80}", "Write {'item': ['tea', 'jam']}")
        source = GeneratedSource(rate or (RATE if rows is None else 0), rows, _seconds(start))
        if example or not (outputs or of):
            of = _model_of(example or "orders", of)
        super().__init__(source, outputs=outputs, of=of, event_time=event_time)
        fields, choices = Fields(outputs, of).read, choices or {}
        if unknown := choices.keys() - {field.name for field in fields}:
            known = ", ".join([field.name for field in fields])
            raise UsageError(
                f"GeneratedSpout: choices has {min(unknown)!r}, which is not a field", f"Use one of {known}"
            )
        how = EventTime(event_time) if isinstance(event_time, str) else event_time
        how = how if isinstance(how, EventTime) else None
        source.fields = {one.key: PlausibleField(one, seed, choices.get(one.name), how) for one in fields}
        times = [one.name for one in source.fields.values() if one.is_moment and one.name in self.default_fields()]
        if self.event_time is None and times:
            self.event_time = times[0]


def _model_of(example: str, of: type[Any] | None) -> type[Any]:
    """A model of the user's own may take some fields of the example."""
    if example not in EXAMPLES:
        raise UsageError(f"GeneratedSpout: there is no example {example!r:.80}", f"Use one of {', '.join(EXAMPLES)}")
    if of and (others := set(Fields(of=of).names) - set(Fields(of=EXAMPLES[example]).names)):
        raise UsageError(f"GeneratedSpout: the example {example} has no field {min(others)}", "Omit example")
    return of or EXAMPLES[example]


def _seconds(start: str | datetime | None) -> float | None:
    try:
        return None if start is None else EventTime("start", zone="UTC").seconds(start)
    except UsageError, ValueError, TypeError:
        raise UsageError(f"GeneratedSpout: start is {start!r:.80}", "Use a time such as '2025-06-02 09:00'") from None


class Schedule(NamedTuple):
    """The row `first` has the time `first_s`. A row is due `shift_s` after its time, or at once if `rate` is 0."""

    first: int
    first_s: float
    rate: float
    shift_s: float

    def seconds(self, number: int) -> float:
        return self.first_s + (number - self.first) / (self.rate or RATE)

    def due(self, wall_s: float) -> int:
        """How many rows are due in all."""
        return self.first + floor((wall_s - self.shift_s - self.first_s) * self.rate) + 1


class GeneratedSource(BuiltInSource):
    """Has one partition, so the rows and their order do not depend on the number of tasks."""

    _division = ONE_PARTITION

    def __init__(self, rate: float, rows: int | None, start_s: float | None) -> None:
        self.rate, self.rows, self.start_s = rate, rows, start_s
        self.fields: dict[str, PlausibleField] = {}
        self.ends = rows is not None
        self.is_bounded = False

    def reads_from(self) -> dict[str, str]:
        return {"system": "generated rows"}

    @override
    def _describe_source(self) -> SourceTraits:
        """All bounded runs end at the same row."""
        return replace(super()._describe_source(), resumes_bounded_runs=self.ends)

    def stop_at_end(self) -> None:
        self.rows, self.ends, self.is_bounded = BOUNDED_ROWS if self.rows is None else self.rows, True, True

    def open(self, partition: str, position: Any) -> Reader:
        now = self.context.wall()
        if position is None:
            return GeneratedReader(self, 0, self._first_schedule(now))
        number, schedule = position[0], Schedule(*position[1:])
        if schedule.rate != self.rate:  # a deploy has changed it. The pause must not become a backlog at the new rate
            shift_s = schedule.shift_s
            schedule = Schedule(number, max(schedule.seconds(number), now - shift_s), self.rate, shift_s)
        return GeneratedReader(self, number, schedule)

    @property
    def waits(self) -> bool:
        """Without a feed, it is read as a static table, which must be the same in every task."""
        return bool(self.rate) and not self.is_bounded and self.context.feed is not None

    def _first_schedule(self, now: float) -> Schedule:
        if self.start_s is not None:
            return Schedule(0, self.start_s, self.rate, now - self.start_s)
        if self.is_bounded and self.rate:
            return Schedule(0, floor(now - (self.rows or 0) / self.rate), self.rate, 0.0)
        return Schedule(0, floor(now * 1000) / 1000 if self.waits else FIXED_START_S, self.rate, 0.0)


class GeneratedReader(Reader):
    """Its position is the number of the next row, and then its schedule."""

    def __init__(self, source: GeneratedSource, number: int, schedule: Schedule) -> None:
        self.source, self.number, self.schedule = source, number, schedule
        self.position = (number, *schedule)

    def lag(self) -> int:
        source = self.source
        due = self.schedule.due(source.context.wall()) if source.waits else inf
        return max(0, int(min(due, inf if source.rows is None else source.rows, 2**62)) - self.number)

    def read(self, limit: int) -> Block | tuple[()]:
        numbers = range(self.number, self.number + min(limit, self.lag()))
        self.number, self.position = numbers.stop, (numbers.stop, *self.schedule)
        self.ended = self.source.rows is not None and self.number >= self.source.rows
        if not numbers:
            return ()
        times = list(map(self.schedule.seconds, numbers))
        columns = {key: field.values(numbers, times) for key, field in self.source.fields.items()}
        return Block(
            numbers,
            lambda _: self.source.context.decoder.columns(columns),
            lambda index: f"generated row {numbers[index] + 1}",
            raw=lambda index: {key: values[index] for key, values in columns.items()},
            ids=lambda: numbers,
        )
