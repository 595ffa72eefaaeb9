"""Finds out which text of a flow runs on the cluster, and how another text differs from it."""

from __future__ import annotations

import difflib
import io
import json
import zipfile
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from fnmatch import fnmatch
from functools import lru_cache
from typing import Any

from rainband.client.blobs import PIECE_BYTES, Control, expect
from rainband.client.killed import find_killed
from rainband.client.running import Running
from rainband.connectors.registry import usable_connector
from rainband.core.config.text import decode_file
from rainband.errors import TopologyNotFound
from rainband.packaging.bundle import CODE, SCRIPT, SCRIPT_PARAMETERS
from rainband.records.deploys import GetVersions, Versions
from rainband.records.requests import Download, Piece
from rainband.topology.plan import Plan
from rainband.ui.editor.flow import Flow, Statement, Step
from rainband.ui.editor.folder import Folder
from rainband.ui.editor.forms.sql_writing import text_of
from rainband.ui.editor.lexing import tokens_of
from rainband.ui.editor.records import ComparedFlow, Difference, RunningFlow

PLACE = ("url", "servers", "secret", "schema", "path")  # and the option that names the table or the topic
NEW_PLACE = (
    "Its new destination gets only the results that are added or change from now on. "
    "To get the earlier ones there too, start from the beginning."
)


@dataclass(frozen=True)
class Code:
    """What a `bundle` has of a flow: its text, unless the topology is not one of SQL, its modules and parameters."""

    bundle: str
    text: str | None
    modules: dict[str, str]
    parameters: dict[str, str] = field(default_factory=dict)


class RunningFlows:
    """The text comes from the code at Nimbus. So it is right also after a rollback, or a submit by somebody else."""

    def __init__(self, folder: Folder) -> None:
        self.folder = folder
        self._code: dict[str, Code] = {}

    def compare(self, control: Control, order: ComparedFlow, topology: str) -> RunningFlow:
        """Raises ClusterUnavailable."""
        running = Running(topology, control)
        try:
            plan, versions = Plan.decode(running.summary().plan), running.versions()
            has_started_over = bool(expect(control.call(GetVersions(running.name)), Versions).started_over_at)
        except TopologyNotFound:
            return RunningFlow(topology)
        code = self._fetch_code(control, topology, plan, order.name)
        if code.text is None:
            return RunningFlow(topology, versions, plan.steps)
        modules = []
        for module, text in code.modules.items():
            if lines := _changed_lines(text, self._module(module)):
                modules.append(Difference(f"{module}.py", "changed", lines))
        running_text = with_values(code.text, code.parameters)
        found = (*differences(running_text, with_values(order.text, code.parameters | order.parameters)), *modules)
        return RunningFlow(
            topology, versions, plan.steps, code.text, found,
            has_started_over=has_started_over, parameters=code.parameters,
        )  # fmt: skip

    def read_script(self, control: Control, topology: str) -> str | None:
        """Return the SQL of a topology: "" if it was killed, and None if there is no such topology of SQL."""
        try:
            plan = Plan.decode(Running(topology, control).summary().plan)
        except TopologyNotFound:
            return "" if find_killed(control, topology) else None
        return self._fetch_code(control, topology, plan, topology).text

    def _fetch_code(self, control: Control, topology: str, plan: Plan, flow: str) -> Code:
        code = self._code.get(topology)
        if code is None or code.bundle != plan.bundle:
            code = _code_in(control, plan.bundle, flow)
            self._code[topology] = code
        return code

    def _module(self, name: str) -> str:
        with suppress(FileNotFoundError):
            return decode_file(self.folder.file(name, is_module=True).read_bytes(), name)
        return ""


def with_values(text: str, values: Mapping[str, str]) -> str:
    """Return the text as it runs, with a constant in place of each parameter that has a value."""
    tokens = [token for token in tokens_of(text) if token.kind == "parameter"] if values else []
    for token in reversed(tokens):
        if (name := token.text[1:]) in values:
            text = text[: token.start] + text_of(values[name]) + text[token.end :]
    return text


@lru_cache(maxsize=8)  # an open page asks again and again
def differences(running: str, shown: str) -> tuple[Difference, ...]:
    """By step. Comments, white space and the order of steps change nothing that runs, so they do not count."""
    before, after = _parts(running), _parts(shown)
    found = []
    for name in {**after, **before}:
        (old_tokens, old), (new_tokens, new) = before.get(name, ([], "")), after.get(name, ([], ""))
        if old_tokens != new_tokens:
            lines, note = _changed_lines(old, new), _about_sink(Flow(old).steps.get(name), Flow(new).steps.get(name))
            found.append(Difference(name, "changed" if old and new else "added" if new else "removed", lines, note))
    return tuple(found)


def _place_of(sink: Step) -> list[str]:
    named = getattr(usable_connector(sink.connector), "named", "")
    options = {name: "".join([token.value for token in tokens]) for name, tokens in sink.options.items()}
    return [sink.connector, options.get(named, sink.name), *[options.get(name, "") for name in PLACE]]


def _about_sink(old: Step | None, new: Step | None) -> str:
    """A sink does not write earlier results again, and never changes the key with which it has created its table."""
    if not (old and new and new.is_sink):
        return ""
    if _place_of(old) != _place_of(new):
        return NEW_PLACE
    before, after = old.form[1], new.form[1]
    has_table = getattr(usable_connector(new.connector), "named", "") == "table"
    if has_table and before.get("key") and set(before["key"]) != set(after.get("key", ())):
        return (
            f"Its table keeps the key ({', '.join(before['key'])}), even if it is emptied, and may refuse new rows. "
            "Enter a new name under Table in its form."
        )
    return ""


def _parts(text: str) -> dict[str, tuple[list[str], str]]:
    """The tokens and the text of each step. Under "" are the statements that belong to none, such as SET."""
    flow = Flow(text.replace("\r\n", "\n").replace("\r", "\n"))
    statements: dict[str, list[Statement]] = {}
    for statement in flow.statements:
        statements.setdefault(statement.step.name if statement.step else "", []).append(statement)
    return {
        name: (
            [token.text for one in own for token in one.tokens],
            "\n".join([flow.text[one.start : one.end] for one in own]),
        )
        for name, own in statements.items()
    }


def _changed_lines(before: str, after: str) -> tuple[str, ...]:
    lines = list(difflib.unified_diff(before.splitlines(), after.splitlines(), lineterm=""))
    return tuple([" …" if line.startswith("@@") else line for line in lines[3:]])


def _code_in(control: Control, bundle: str, flow: str) -> Code:
    if not bundle:  # of a cluster in this process
        return Code(bundle, None, {})
    with zipfile.ZipFile(io.BufferedReader(_Blob(control, bundle))) as archive:
        names = archive.namelist()
        # Earlier releases have uploaded only the file that was submitted, which is a hidden one for the editor.
        wanted = (SCRIPT, f"{CODE}/.rainband-*.sql", f"{CODE}/{flow}.sql")
        script = next((name for pattern in wanted for name in names if fnmatch(name, pattern)), None)
        if script is None:
            return Code(bundle, None, {})
        parsed = Flow(decode_file(archive.read(script), script))
        files = {
            name: f"{CODE}/{name.replace('.', '/')}.py" for name in map(parsed.module_of, parsed.functions.values())
        }
        modules = {name: decode_file(archive.read(file), file) for name, file in files.items() if file in names}
        parameters = json.loads(archive.read(SCRIPT_PARAMETERS)) if SCRIPT_PARAMETERS in names else {}
    return Code(bundle, parsed.text, modules, parameters)


class _Blob(io.RawIOBase):
    """A blob at Nimbus as a file. A bundle also has the data in the folder, so only what is read is downloaded."""

    def __init__(self, control: Control, digest: str) -> None:
        self.control, self.digest, self.offset = control, digest, 0
        self.size = self._piece(0).size

    def _piece(self, length: int) -> Piece:
        return expect(self.control.call(Download(self.digest, self.offset, min(length, PIECE_BYTES))), Piece)

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        self.offset = offset + (0, self.offset, self.size)[whence]
        return self.offset

    def readinto(self, buffer: Any) -> int:
        data = self._piece(len(buffer)).data if self.offset < self.size else b""
        buffer[: len(data)] = data
        self.offset += len(data)
        return len(data)
