"""The routes of the editor, which all need the role `deploy`."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any, Self

import msgspec

from rainband.errors import ClusterUnavailable, Refused
from rainband.sql.topology import component_name
from rainband.ui.access import Role
from rainband.ui.app import Extension
from rainband.ui.cluster_view import ClusterView
from rainband.ui.editor import starters
from rainband.ui.editor.deploys import Deployer
from rainband.ui.editor.edits import Add, Rename
from rainband.ui.editor.flow import Flow, Step
from rainband.ui.editor.folder import Folder
from rainband.ui.editor.forms.connector_forms import connector_forms
from rainband.ui.editor.forms.step_forms import KINDS
from rainband.ui.editor.forms.table_forms import about_table
from rainband.ui.editor.keys import key_of_rows
from rainband.ui.editor.previews.process import PreviewProcess
from rainband.ui.editor.records import (
    ComparedFlow,
    DeployOrder,
    DrawnFlow,
    DrawnStep,
    EditOrder,
    FlowFile,
    ListedFlows,
    NamedFile,
    Preview,
    PreviewOrder,
    RunningFlow,
    SaveOrder,
    StartOrder,
)
from rainband.ui.editor.running import RunningFlows
from rainband.ui.editor.topology_names import ReadScript, make_unique_name
from rainband.ui.endpoints import Endpoint, Question
from rainband.ui.questions import Nothing

BODY_BYTES_MAX = 8 << 20
UNAUDITED = ("samples", "edit", "sql_steps")
MENU = ("filter", "compute", "split", "window", "total", "top", "join", "lookup", "merge", "python", "sql")
NEW_FUNCTION = """\
def {name}(value: {kind}) -> {kind}:
    # Annotations give the types.
    return {result}
"""


class Editor:
    """Edits the flows in `folder`, inside `with`. `arguments` tell `rainband submit` where the cluster is.

    `secrets` is the directory of the secrets for previews.
    """

    def __init__(self, folder: Path, arguments: Sequence[str], secrets: str | None = None) -> None:
        self.folder = Folder(folder)
        self.deployer = Deployer(self.folder, arguments)
        self.running_flows = RunningFlows(self.folder)
        self.secrets = secrets

    def __enter__(self) -> Self:
        self.process = PreviewProcess(self.folder.path, self.secrets)
        return self

    def __exit__(self, *_: object) -> None:
        self.process.close()

    def extension(self) -> Extension:
        """What it adds to the page and the API."""
        # fmt: off
        return Extension(Path(__file__).with_name("static"), (
            Endpoint("/api/flows/list", "The flows in the folder, and the forms of steps", ListedFlows, self.list,
                     Nothing, Role.DEPLOY, is_audited=False),
            _route("open", "The text of a flow or a module", NamedFile, FlowFile, self.open, False),
            _route("save", "Save a flow or a module", SaveOrder, FlowFile, self.save),
            _route("start", "Create a starter flow", StartOrder, FlowFile, self.start),
            _route("edit", "The text and the steps of a flow after an edit", EditOrder, DrawnFlow, self.edit, False),
            _route("preview", "The rows of each step, for samples of the sources", PreviewOrder, Preview, self.preview),
            Endpoint("/api/flows/deploy", "Submit a flow, and save it", dict, self.deploy, DeployOrder, Role.DEPLOY,
                     body_bytes_max=BODY_BYTES_MAX, for_audit=_for_audit),
            Endpoint("/api/flows/running", "The running version, and how a text differs from it", RunningFlow,
                     self.running, ComparedFlow, Role.DEPLOY, body_bytes_max=BODY_BYTES_MAX, is_audited=False),
        ))
        # fmt: on

    def list(self, view: ClusterView, _: Question) -> ListedFlows:
        forms = (*[KINDS[kind].form for kind in MENU], *connector_forms().values())
        folder = self.folder
        flows = tuple(folder.flows())
        topologies = {}
        with suppress(ClusterUnavailable):  # flows can be edited without a cluster
            for flow in flows:
                topologies[flow] = self.deployer.names.find(flow, self._scripts_in(view))
        return ListedFlows(str(folder.path), flows, tuple(folder.data()), forms, tuple(starters.STARTERS), topologies)

    def deploy(self, view: ClusterView, asked: Question) -> dict[str, Any]:
        order: DeployOrder = asked.given
        document = self.deployer.deploy(order, self._scripts_in(view))
        if order.dry_run:
            document["warnings"] = [*document.get("warnings", ()), *self._check_tables(order)]
        return document

    def _check_tables(self, order: DeployOrder) -> Iterator[str]:
        """Yield a warning for each sink whose table exists with other columns. Raises Refused if it cannot write."""
        wanted = PreviewOrder(
            order.text, order.samples, rows_max=0, keep_samples=True, checks_tables=True, parameters=order.parameters
        )
        for conflict in filter(None, [step.table_conflict for step in self.process.preview(wanted).steps.values()]):
            if conflict.stops_any_sink or (conflict.stops_new_sink and not order.replace):
                raise Refused(conflict.message, conflict.fix)
            yield f"{conflict.message}. {conflict.fix}"

    def _scripts_in(self, view: ClusterView) -> ReadScript:
        return partial(self.running_flows.read_script, view.control)

    def running(self, view: ClusterView, asked: Question) -> RunningFlow:
        last = self.deployer.last(asked.given.name)  # first, so that a deploy that has ended is among the versions
        topology = self.deployer.names.find(asked.given.name, self._scripts_in(view))
        comparison = self.running_flows.compare(view.control, asked.given, topology)
        return msgspec.structs.replace(comparison, last_deploy=last)

    def open(self, order: NamedFile) -> FlowFile:
        return self.folder.open(order.name, order.is_module)

    def save(self, order: SaveOrder) -> FlowFile:
        return self.folder.save(order.name, order.text, order.version, order.overwrite, order.is_module)

    def start(self, order: StartOrder) -> FlowFile:
        return starters.start(self.folder, order.name)

    def preview(self, order: PreviewOrder) -> Preview:
        self.folder.check_modules(order.text)
        return self.process.preview(order)

    def edit(self, order: EditOrder) -> DrawnFlow:
        edit, text, chosen = order.edit, order.text, ""
        if isinstance(edit, Add):
            stem = str(self.folder.file(order.name).with_suffix(""))
            edit = msgspec.structs.replace(edit, module=_module_of(order.name), stem=stem)
        if edit is not None:
            text, chosen = edit.apply(Flow(text, order.sql_steps))
        is_renamed = isinstance(edit, Rename) and edit.step in order.sql_steps
        flow = Flow(text, (*order.sql_steps, chosen) if is_renamed else order.sql_steps)
        if isinstance(edit, Add) and edit.kind == "python":
            values = flow.steps[chosen].form[1]
            is_number = any(one.family == "number" and one.path in values["arguments"] for one in edit.columns)
            self._add_function(edit.module, values["_function"], is_number)
        steps = tuple(map(partial(_drawn, flow), flow.steps.values()))
        return DrawnFlow(text, steps, chosen, flow.parameters)

    def _add_function(self, module: str, name: str, is_number: bool) -> None:
        file = self.folder.open(module, is_module=True)
        if not re.search(rf"^def {name}\b", file.text, re.MULTILINE):
            kind, result = ("float", "2 * value") if is_number else ("str", "value.upper()")
            text = file.text + "\n\n" * bool(file.text) + NEW_FUNCTION.format(name=name, kind=kind, result=result)
            self.folder.save(module, text, file.version, overwrite=False, is_module=True)


def _module_of(flow: str) -> str:
    """A name that hides no installed module."""
    name = flow if component_name(flow) == flow else make_unique_name(flow)
    return re.sub(r"\W|^(?=\d)", "_", name.lower(), flags=re.ASCII) + "_steps"


def _route(
    name: str, summary: str, given: type, answer: type, respond: Callable[[Any], object], is_audited: bool = True
) -> Endpoint:
    return Endpoint(
        f"/api/flows/{name}", summary, answer, lambda _, asked: respond(asked.given), given, Role.DEPLOY,
        body_bytes_max=BODY_BYTES_MAX, for_audit=_for_audit, is_audited=is_audited,
    )  # fmt: skip


def _for_audit(order: msgspec.Struct) -> object:
    """Texts, samples and the values of parameters may be private. A checksum says which text it was."""
    fields = {name: value for name, value in msgspec.structs.asdict(order).items() if name not in UNAUDITED}
    if "text" in fields:
        fields["sha256"] = sha256(fields.pop("text").encode()).hexdigest()
    if "parameters" in fields:
        fields["parameters"] = list(fields["parameters"])
    return fields


def _drawn(flow: Flow, step: Step) -> DrawnStep:
    kind, values = step.form
    options = {name: value[0].value for name, value in step.options.items() if len(value) == 1}
    summary = (
        KINDS[kind].summary(values).replace('"', "") if step.is_view else about_table(step.connector, step.options)
    )
    if kind == "sink" and len(step.inputs) == 1 and "input" in values:
        values = {**values, "_input_key": key_of_rows(step.inputs[0])}
    state_name = options.get("state_name") or step.name
    return DrawnStep(
        step.name,
        kind,
        step.connector,
        tuple([source.name for source in step.inputs]),
        summary,
        values,
        flow.place(step.first.start)[0],
        component_name(state_name) if step.connector or step.first.kind == "select" else "",
        flow.module_of(flow.functions[values["_function"].lower()]) if kind == "python" else "",
    )
