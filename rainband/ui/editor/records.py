"""The bodies and the answers of the editor's routes."""

from __future__ import annotations

from typing import Annotated, Any, Literal

import msgspec

from rainband.records.deploys import Version
from rainband.records.outline import OutlineStep
from rainband.records.record import Record
from rainband.ui.answers import Problem
from rainband.ui.editor.edits import Add, Connect, Delete, Fill, Rename, Type
from rainband.ui.editor.forms.fields import Column, Form

SAMPLE_ROWS = 1000


class Order(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A body."""


class NamedFile(Order, frozen=True):
    """The flow `name`, which is the file NAME.sql. With `is_module`, the Python module of that name."""

    name: str
    is_module: bool = False


class SaveOrder(Order, frozen=True):
    """`version` is that of the file when it was opened. If the file has changed since, only `overwrite` replaces it."""

    name: str
    text: str
    version: str | None = None
    overwrite: bool = False
    is_module: bool = False


class StartOrder(Order, frozen=True):
    """Create the starting flow of that name, and its data."""

    name: str


class EditOrder(Order, frozen=True):
    """The `text` of the flow `name`, and the `edit` to make. Without one, the text is only read. Nothing is saved.

    The views in `sql_steps` keep the form of SQL, even if their queries fit another.
    """

    text: str
    name: str = "flow"
    edit: Type | Fill | Add | Connect | Rename | Delete | None = None
    sql_steps: tuple[str, ...] = ()


class PreviewOrder(Order, frozen=True):
    """`samples` has rows to use instead of those of a source, by table. Each step answers with up to `rows_max` rows.

    With `keep_samples`, what was read for an earlier preview is used again. With `as_text`, all values are text.
    `parameters` has the value of each `$name` in the text. If it `checks_tables`, it connects to the databases of the
    sinks, and compares their tables. `sql_steps` is as for an edit.
    """

    text: str
    samples: dict[str, list[dict[str, Any] | list[Any]]] = {}
    rows_max: Annotated[int, msgspec.Meta(ge=0, le=100_000)] = 10_000
    keep_samples: bool = False
    as_text: bool = False
    checks_tables: bool = False
    parameters: dict[str, str] = {}
    sql_steps: tuple[str, ...] = ()


class DeployOrder(Order, frozen=True):
    """The options are those of `rainband submit`. `version` and `overwrite` are as for saving.

    A dry run finds the columns of the sinks with a preview, for which it takes the `samples`.
    """

    name: str
    text: str
    dry_run: bool = False
    replace: bool = False
    inactive: bool = False
    drop_state: tuple[str, ...] = ()
    rename_state: dict[str, str] = {}
    keep_state: tuple[str, ...] = ()
    version: str | None = None
    overwrite: bool = False
    parameters: dict[str, str] = {}
    samples: dict[str, list[dict[str, Any] | list[Any]]] = {}


class ComparedFlow(Order, frozen=True):
    """The flow `name`, and the `text` and `parameters` to compare with those that run. Others keep their values."""

    name: str
    text: str = ""
    parameters: dict[str, str] = {}


class Difference(Record, frozen=True):
    """A step or a module that is not as it runs. The `name` "" stands for the statements that belong to no step.

    The `lines` that only the running version has begin with "-", and those that it lacks with "+". `note` says
    why a deploy of this change may fail, or may not do what the user expects.
    """

    name: str
    how: Literal["added", "changed", "removed"]
    lines: tuple[str, ...]
    note: str = ""


class LastDeploy(Record, frozen=True):
    """The newest deploy of a flow by this server. It is under way until `ended_at`, which is wall time.

    `file_version` is that of the file that it has saved, as long as the file is unchanged.
    """

    text: str
    ended_at: float | None = None
    problem: Problem | None = None
    file_version: str = ""


class RunningFlow(Record, frozen=True):
    """The last of the `versions` runs, with these `steps`, this `text` and these `parameters`, if the flow runs.

    The text is null if a topology of the same name runs that was not made from SQL. It `has_started_over` if a deploy
    has dropped all its state. `topology` is the name under which the flow runs, or would run.
    """

    topology: str
    versions: tuple[Version, ...] = ()
    steps: tuple[OutlineStep, ...] = ()
    text: str | None = None
    differences: tuple[Difference, ...] = ()
    last_deploy: LastDeploy | None = None
    has_started_over: bool = False
    parameters: dict[str, str] = {}


class FlowFile(Record, frozen=True):
    """A file's text, with its own line ends. `version` stands for its bytes, and is "" if there is no such file."""

    name: str
    text: str
    version: str


class Starter(Record, frozen=True):
    """A flow to start from."""

    name: str
    title: str
    help: str


class ListedFlows(Record, frozen=True):
    """The flows in the `folder`, the files of `data` there, the `forms` of all kinds of steps, and the `starters`.

    `topologies` has the name under which each flow runs.
    """

    folder: str
    flows: tuple[str, ...]
    data: tuple[str, ...]
    forms: tuple[Form, ...]
    starters: tuple[Starter, ...]
    topologies: dict[str, str] = {}


class DrawnStep(Record, frozen=True):
    """A box on the canvas. `values` fill the form of its `kind`. A table runs as the `component` of that name.

    `module` has the function of a Python step. `line` is where its first statement begins.
    """

    name: str
    kind: str
    connector: str
    inputs: tuple[str, ...]
    summary: str
    values: dict[str, Any]
    line: int
    component: str
    module: str


class DrawnFlow(Record, frozen=True):
    """The text after an edit, its steps, and the name of the step that the edit has `chosen`.

    The flow needs a value for each of its `parameters`.
    """

    text: str
    steps: tuple[DrawnStep, ...]
    chosen: str
    parameters: tuple[str, ...] = ()


class StepError(Record, frozen=True):
    """A mistake at a `line` and a `column` of the text, both from 1. `reason` is a code for programs, or empty.

    `field` is the one of the step's form that has the mistake, if that is known.
    """

    message: str
    line: int
    column: int
    fix: str = ""
    reason: str = ""
    field: str = ""


class RowSetAside(Record, frozen=True):
    """A bad or a late row, by column, or the record that could not be decoded."""

    row: Any
    reason: str


class TableConflict(Record, frozen=True):
    """How the table of a sink differs from its rows, and whether a sink would refuse to write to it."""

    message: str
    fix: str
    stops_any_sink: bool
    stops_new_sink: bool


class StepPreview(Record, frozen=True):
    """What a step makes of the samples. `count` is the number of its rows, and `paths` names their nested fields too.

    A step that `waits_for` another has no rows because of that one's `error`. A source `needs_rows` if it cannot be
    read for a preview, and `is_guessed` if the text does not list its columns. Then `key` is the one that its
    database has. If a step `is_unfinished`, its form still lacks something. `note` says what else to know.
    If `note_is_about_sample`, it does not apply to the deployed flow. A `table_conflict` is about a sink's table.
    """

    columns: tuple[str, ...] = ()
    types: tuple[str, ...] = ()
    rows: list[list[Any]] = []
    count: int = 0
    paths: tuple[Column, ...] = ()
    bad: tuple[RowSetAside, ...] = ()
    late: tuple[RowSetAside, ...] = ()
    error: StepError | None = None
    waits_for: str = ""
    needs_rows: bool = False
    is_unfinished: bool = False
    is_guessed: bool = False
    key: tuple[str, ...] = ()
    note: str = ""
    note_is_about_sample: bool = False
    table_conflict: TableConflict | None = None


class Preview(Record, frozen=True):
    """The steps by name. `errors` are those of statements that belong to no step."""

    steps: dict[str, StepPreview]
    errors: tuple[StepError, ...] = ()
