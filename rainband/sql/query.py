"""What users call: `Query` for a whole topology, `add_query` between bolts."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from rainband import Bolt, Topology, TopologyBuilder, UsageError
from rainband.durations import Seconds, in_seconds
from rainband.sinks import PrintSink
from rainband.sql.database import Function
from rainband.sql.outline import outline_of
from rainband.sql.plan import LARGEST_VALUE, Table
from rainband.sql.planning.script import Script, planned
from rainband.sql.topology import Assembly, component_name
from rainband.sql.transactions import TransactionAssembly
from rainband.sql.types import columns_of, is_number, is_time

Functions = Sequence[Callable[..., object]]
RESULT = "result"


class Query:
    """A script of SQL statements, checked and planned. Raises QueryRefused, with line, column and the fix.

    `columns` are the names and types of its SELECT, if it has one. `ends` says whether all its input is finite.
    If the result of the SELECT `changes`, its rows are a log, whose last column is "insert" or "delete".
    If it `ages`, results also change without input, because rows are compared with `now()`.
    """

    def __init__(self, text: str, *, functions: Functions = ()) -> None:
        self._text = text
        self._script = planned(text, (), _functions(functions))
        self._earlier = _as_before(self._script, text, (), functions)
        outputs = self._script.outputs
        self.columns = next((dict(output.rows.columns) for output in outputs if output.table is None), {})
        self.changes = any(output.is_log for output in outputs if output.table is None)
        self.sorted_by = next((output.order for output in outputs if output.table is None), ())
        self.warnings = tuple(self._script.warnings)
        self.ages = any(output.rows.now.ages for output in outputs)
        self.ends = all(output.rows.ends for output in outputs)

    def topology(self, name: str = "sql", *, show: Bolt | None = None, parallelism: int | None = None) -> Topology:
        """The rows of the SELECT come from the bolt `result-rows`, and go to `show`, by default a `PrintSink`."""
        assembly = self._assembly(self._script, name, show, parallelism)
        assembly.builder.set_script(self._text, outline_of(self._script, assembly.parts, RESULT))
        if self._earlier is not None:
            earlier = self._assembly(self._earlier, name, show, parallelism)
            earlier.builder.set_script(self._text, outline_of(self._earlier, earlier.parts, RESULT))
            assembly.builder._note_earlier_form(assembly.described, earlier.builder)
        return assembly.builder.create_topology()

    def explain(self) -> dict[str, list[str]]:
        """For each component, lines that say what it does and what state it has."""
        return self._assembly(self._script, "sql", None, None).described

    def _assembly(self, script: Script, name: str, show: Bolt | None, parallelism: int | None) -> Assembly:
        settings = {**LARGEST_VALUE, **script.settings}
        tasks = settings.pop("parallelism", 1)
        kind = TransactionAssembly if script.is_transactional else Assembly
        assembly = kind(TopologyBuilder(component_name(name), settings), script, parallelism or tasks)
        assembly.add(RESULT, show or PrintSink())
        return assembly


class Input(NamedTuple):
    """A stream of tuples as a table. The model `of` gives the types.

    `time` is the field with the event time. If that is not known, a query may use any timestamp as such.
    """

    component: str
    stream: str
    of: Any
    time: str = ""


def add_query(
    builder: TopologyBuilder,
    text: str,
    *,
    name: str,
    inputs: Mapping[str, Input],
    lateness_s: Seconds | None = None,
    functions: Functions = (),
    parallelism: int = 1,
) -> None:
    """Add the components of a script. The bolt `name` emits the rows of its SELECT. Raises UsageError."""
    lateness_s = in_seconds(lateness_s)
    tables = [_table(table, given, lateness_s is not None) for table, given in inputs.items()]
    script = planned(text, tables, _functions(functions))
    if script.settings or script.is_transactional:
        raise UsageError("between bolts, only buckets can be SET", "Pass parallelism=, or config= to the builder")
    assembly = Assembly(builder, script, parallelism, lateness_s or 0)
    assembly.add(name)
    if (before := _as_before(script, text, tables, functions)) is not None:
        earlier = TopologyBuilder("earlier")
        Assembly(earlier, before, parallelism, lateness_s or 0).add(name)
        builder._note_earlier_form(assembly.described, earlier)


def _as_before(script: Script, text: str, inputs: Sequence[Table], functions: Functions) -> Script | None:
    """The plan that release 0.3.0 had for the script, if its state does not fit the present one."""
    return planned(text, inputs, _functions(functions), as_before=True) if script.differs_from_before else None


def _functions(functions: Functions) -> list[Function]:
    return [Function.of(function.__name__, function) for function in functions]


def _table(name: str, given: Input, has_watermark: bool) -> Table:
    try:
        columns = columns_of(given.of)
    except TypeError as error:
        fix = "Read it with builder.stream(..., of=Dataclass), and give each field a plain type, or leave it out"
        raise UsageError(f"the table {name}: {error}", fix) from None
    times = [column for column, kind in columns.items() if is_time(kind)]
    if given.time in times or is_number(columns.get(given.time, "")):
        times = [given.time]
    return Table(name, columns, stream=(given.component, given.stream), times=times if has_watermark else [])
