"""Passes converted rows through their model, in the spout. There is one class for each kind of result:

    NoRun                 the row as it is, because the model has no code
    ValuesRun             the values of the instance
    UnsetRun              those, and which fields pydantic has not been given
    PydanticRemainderRun  those, and a whole remainder
    HookedRemainderRun    the same for a dataclass, an attrs class or a Struct
    CheckRun              the row as it is, once the model has accepted it. For `source(spout, of=)`

`choose_run` picks one for each decoder, so no row has to ask again.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from operator import attrgetter, itemgetter
from typing import Any

from rainband.formats.fields import ConvertedFields, Decoded, Fields, Row, attempt, attempt_all
from rainband.formats.locale_parsing import Spelling
from rainband.formats.models.calls import ModelCaller
from rainband.formats.models.passed_text import KINDS, reading, reading_validator
from rainband.formats.models.remainders import writer_of
from rainband.formats.models.whole_records import RecordRow
from rainband.messaging.codec.remainders import mark_outdated
from rainband.models import TYPED_DICT, ModelRow, family_of, has_remainder, with_remainder
from rainband.state.copying.input_copies import copy_input
from rainband.state.copying.values import deep_copied, same

INSPECTED_ROWS = 100  # of each decoder, for ORIGINAL_IN_ROW
UNSPELLED = (
    "pydantic reads the field '{field}' without this source's spelling of numbers and dates, so 1.250 is 1.25. Parse "
    "the text in its validator, use an 'after' validator, or remove the model's own __init__ or model_validate"
)
ORIGINAL_CARRIED = (
    "the rows of {model} carry the original value of its field '{field}', so checkpoints and dead letters store it. "
    "A hook changes that field, and has to run again for an attribute that is large, shared or not serializable. "
    "If the value is a secret, make that attribute in a cached_property"
)
ORIGINAL_IN_ROW = (
    "a hook of {model} replaces its field '{field}', but the rows keep the original value, so checkpoints and dead "
    "letters store it. If it is a secret, pass of={model} to the spout instead of source()"
)


def choose_run(fields: Fields) -> NoRun | ModelRun:
    """Return what turns converted rows of these `fields` into the rows of their source."""
    if not fields.runs_model:
        return NoRun()
    if isinstance(fields, ConvertedFields):
        return CheckRun(fields)
    if not fields.options.has_remainder:
        return ValuesRun(fields)
    if not fields.is_pydantic:
        return HookedRemainderRun(fields)
    if writer_of(fields.model).has_only_fields and not _omits_fields(fields):
        return UnsetRun(fields)
    return PydanticRemainderRun(fields)


class NoRun:
    """For fields whose model would do nothing that the converters have not done."""

    def apply(self, rows: list[Decoded], converters: Sequence[Any]) -> list[Decoded]:
        return rows


class ModelRun:
    """The base of the runs that call a model. A subclass says what becomes of one row."""

    def __init__(self, fields: Fields) -> None:
        self.fields = fields
        self.model: Any = fields.model

    def apply(self, rows: list[Decoded], converters: Sequence[Any]) -> list[Decoded]:
        """Return the result or the error for each row that the `converters` have read. Other items pass through."""
        if self.fields.is_pydantic:
            self._report_unspelled(converters)
        with reading.by(converters):
            if set(map(type, rows)) == {tuple}:
                return attempt_all(self.make_row, rows)
            results = iter(attempt_all(self.make_row, [row for row in rows if isinstance(row, tuple)]))
        return [next(results) if isinstance(row, tuple) else row for row in rows]

    def make_row(self, row: Row) -> Row:
        raise NotImplementedError

    def _report_unspelled(self, converters: Sequence[Any]) -> None:
        """Name the fields whose validators turn off the source's spelling."""
        unspelled = reading_validator(self.model)[1]
        for each in converters if unspelled else ():
            is_special = each.times or each.spelling != Spelling()
            if each.field.name in unspelled and each.later_kind in KINDS.values() and is_special:
                self.fields.options.notices.report(UNSPELLED, self.model, each.field.name)

    def _report_original(self, name: str) -> None:
        self.fields.options.notices.report(ORIGINAL_CARRIED, self.model, name)


class ValuesRun(ModelRun):
    """For a stream without remainders."""

    def __init__(self, fields: Fields) -> None:
        super().__init__(fields)
        self.make_instance = ModelCaller(fields).make_instance
        self.get_values = _make_getter(self.model, fields.names)

    def make_row(self, row: Row) -> Row:
        return self.get_values(self.make_instance(row))


class UnsetRun(ValuesRun):
    """For a pydantic model without code or extras. Rows with the same unset fields share one remainder."""

    def __init__(self, fields: Fields) -> None:
        super().__init__(fields)
        self.writer = writer_of(self.model)
        self.all_set = self.writer.of_unset(frozenset())

    def make_row(self, row: Row) -> Row:
        made = self.make_instance(row)
        values = ModelRow(self.get_values(made))
        given = made.__pydantic_fields_set__
        writer = self.writer
        values.__dict__ = self.all_set if given == writer.names else writer.of_unset(writer.names - given)
        return values


class RemainderRun(ValuesRun):
    """The base of the runs that write a whole remainder. They differ in how they learn what the hooks have changed."""

    def __init__(self, fields: Fields) -> None:
        super().__init__(fields)
        self.writer = writer_of(self.model)
        self.omits_fields = _omits_fields(fields)

    def _add_remainder(self, made: Any, results: Row, changed: dict[str, Any] | None) -> Row:
        shown = dict(zip(self.fields.names, results, strict=True)) if self.omits_fields else None
        values = ModelRow(results)
        values.remainder = self.writer.write(made, shown, changed, self._report_original)
        return values


class PydanticRemainderRun(RemainderRun):
    """Its validator notes the fields before the hooks run: see `passed_text.py`."""

    def make_row(self, row: Row) -> Row:
        reading.before_hooks = None
        made = self.make_instance(row)
        return self._add_remainder(made, self.get_values(made), self.writer.find_changes(made, reading.before_hooks))


class HookedRemainderRun(RemainderRun):
    """Compares the instance with a copy of the row that the model was given."""

    def make_row(self, row: Row) -> Row:
        given = copy_input(row)
        made = self.make_instance(row)
        results = self.get_values(made)
        if not same(given, results):
            before = dict(zip(self.fields.read_names, given, strict=True))
            return self._add_remainder(made, results, self.writer.find_changes(made, before))
        if self.omits_fields:
            return self._add_remainder(made, results, changed={})
        values = ModelRow(results)
        values.__dict__ = self.writer.write_unchanged(made)
        return values


class CheckRun(ModelRun):
    """The model gets a copy of its part of the row, and what it changes goes into the remainder.

    Only a model that reads whole records decides the values of the row too.
    """

    def __init__(self, fields: ConvertedFields) -> None:
        super().__init__(fields)
        self.make_instance = ModelCaller(fields.of_model).make_instance
        self.places = [fields.names.index(name) for name in fields.of_model.read_names]
        self.reads_records = fields.record_use.reads_records
        self.decided_names = tuple(fields.of_model.types) if self.reads_records else ()
        self.has_remainder = fields.options.has_remainder
        self.rows_to_inspect = INSPECTED_ROWS if self.has_remainder else 0

    def make_row(self, row: Row) -> Row:
        reading.has_respelled = False
        reading.before_hooks = None
        if isinstance(row, RecordRow):
            if not self.reads_records:
                row.record = deep_copied(row.record)
            made = self.make_instance(row)
        else:
            made = self.make_instance(deep_copied(tuple([row[place] for place in self.places])))
            if not (self.has_remainder or self.reads_records):
                return row
        values = dict(zip(self.fields.names, row, strict=True))
        for name in self.decided_names:
            values[name] = getattr(made, name)
        if self.rows_to_inspect:
            self.rows_to_inspect -= 1
            self._report_replaced_texts(made, values)
        remainder = self._write_remainder(made, values) if self.has_remainder else None
        return with_remainder(tuple(values.values()), remainder)

    def _report_replaced_texts(self, made: Any, values: dict[str, Any]) -> None:
        """Name the fields that a hook may have redacted. Another case or fewer spaces hide nothing."""
        writer = writer_of(self.model)
        before_hooks = (reading.before_hooks or {}) if self.fields.is_pydantic else values
        for name in sorted(writer.unconverted.intersection(before_hooks)):
            original, result = values.get(name), getattr(made, name, None)
            if type(original) is not str or type(result) is not str or result == before_hooks[name]:
                continue
            if original.strip().casefold() not in result.casefold():
                self.fields.options.notices.report(ORIGINAL_IN_ROW, self.model, name)

    def _write_remainder(self, made: Any, values: dict[str, Any]) -> str | bytes:
        is_input = not (self.reads_records or reading.has_respelled)
        writer = writer_of(self.model, is_input)
        changed = {} if is_input else writer.find_changes(made, reading.before_hooks)
        return writer.write(made, values, changed, self._report_original)


def is_instance(fields: Fields, record: Any) -> bool:
    """Whether a record has passed the model's code already, and would not pass it unharmed a second time."""
    model: Any = fields.model
    return (fields.options.has_remainder or fields.record_use.reads_records) and isinstance(record, model)


def convert_instance(fields: Fields, converters: Sequence[Any], made: Any) -> Row:
    """Return the row of an instance that the user has made. Its values are converted, but no code of its model runs."""
    given = {name: getattr(made, name, None) for name in fields.names}
    converters = [each for each in converters if each.field.name in given]
    values = given | {each.field.name: each.attribute(given[each.field.name]) for each in converters}
    model: Any = fields.model
    if not has_remainder(model):
        return tuple(values.values())
    is_equal = same(values, given) or attempt(values.__eq__, given) is True  # as 3 and 3.0 are
    remainder = writer_of(fields.model).write(made, given, changed=None if is_equal else {})
    if not is_equal:  # its attributes were computed from other values
        remainder = mark_outdated(remainder, has_model_changed=True)
    return with_remainder(tuple(values.values()), remainder)


def _omits_fields(fields: Fields) -> bool:
    """Whether `outputs` leaves out some fields of the model."""
    return len(fields.names) < len(fields.types)


def _make_getter(model: Any, names: Sequence[str]) -> Callable[[Any], Row]:
    if not names:
        return lambda _: ()
    getter: Callable[[Any], Any] = itemgetter(*names) if family_of(model) == TYPED_DICT else attrgetter(*names)
    return getter if len(names) > 1 else lambda made: (getter(made),)
