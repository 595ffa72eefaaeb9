"""Finds out which of the user's tables and views each component of a script runs.

    orders -> paid -> totals -> output       the steps
    orders, output-group-input, output-group, output-rows, output      the components
    orders, paid → totals, totals, totals → output, output             their labels

The planner notes in each branch the views that end there. So a step with state belongs to the first view that ends
after it, or else to the sink.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from sqlglot import exp

from rainband.records.outline import Outline, OutlineStep
from rainband.sql.connectors import traits_of
from rainband.sql.plan import VIEW, Branch, Revising, Stage, Table
from rainband.sql.planning.aliases import unescaped
from rainband.sql.planning.changelogs import DELETE
from rainband.sql.planning.script import Output, Script
from rainband.sql.syntax import Node

NAMED_MAX = 3  # steps in a label


@dataclass
class Parts:
    """The components that an `Assembly` has made, by what they are for.

    `results` has the bolt that computes the rows of each output, and its sink. `stages` has the bolt that prepares the
    rows of each step with state, and the one that keeps them. `helpers` are labels, with the tables that they serve.
    `failures` are the bolts that make the dead letters of an output.
    """

    spouts: dict[Table, str] = field(default_factory=dict)
    stages: dict[Stage | Revising, tuple[str, str]] = field(default_factory=dict)
    results: list[tuple[Output, str, str]] = field(default_factory=list)
    helpers: dict[str, tuple[str, Sequence[Table]]] = field(default_factory=dict)
    failures: dict[str, Output] = field(default_factory=dict)


def outline_of(script: Script, parts: Parts, result: str) -> Outline:
    """The SELECT of the script is the step `result`."""
    return _Outliner(script, parts, result).outline()


class _Outliner:
    def __init__(self, script: Script, parts: Parts, result: str) -> None:
        self.tables = script.expansion.tables
        self.parts = parts
        self.inputs: dict[str, dict[str, None]] = {}  # each step comes after its inputs
        self.kinds: dict[str, Any] = {}
        self.components: dict[str, dict[str, None]] = {}
        self.entries: dict[str, dict[str, None]] = {}  # the steps whose rows a component counts
        self.labels: dict[str, str] = {}
        self.followed: set[Stage | Revising] = set()
        self.changes: dict[str, dict[str, Any]] = {}
        for table, query in script.written_queries:
            self._add_step(table.name if table else result, "sink", query)
        for output, rows, sink in parts.results:
            name = output.table.name if output.table else result
            self._follow(rows, output.rows.branches, name, is_counted=False)
            self._runs(name, sink, is_counted=True)
            if output.table and (name not in self.changes or output.rows.changes):
                self.changes[name] = _changes_of(output, output.table)
        for component, output in parts.failures.items():
            name = output.table.name if output.table else result
            self.labels[component] = f"failed rows of {name}"
            self._runs(name, component)
        for table, spout in parts.spouts.items():
            self._runs(table.name, spout, is_counted=self.kinds.get(table.name) == "source")
        for component, (label, tables) in parts.helpers.items():
            self.labels[component] = label
            for table in tables:
                self._runs(table.name, component)

    def _add_step(self, name: str, kind: str, query: Node) -> None:
        inputs = []
        for node in query.walk(prune=lambda node: node is not query and _is_query_of_view(node)):
            if VIEW in node.meta:
                inputs.append(node.meta[VIEW])
                if node.meta[VIEW] not in self.inputs:
                    self._add_step(node.meta[VIEW], "view", node.this)
            elif isinstance(node, exp.Table) and (table := self.tables.get(node.name)):
                inputs.append(table.name)
                self.inputs.setdefault(table.name, {})
                self.kinds.setdefault(table.name, "lookup" if table.is_looked_up else "static")  # until it is a feed
        self.inputs.setdefault(name, {}).update(dict.fromkeys([one for one in inputs if one != name]))
        self.kinds[name] = kind

    def _runs(self, step: str, component: str, is_counted: bool = False) -> None:
        self.components.setdefault(step, {})[component] = None
        if is_counted:
            self.entries.setdefault(component, {})[step] = None

    def _follow(self, component: str, branches: Sequence[Branch], owner: str, is_counted: bool = True) -> None:
        """Go upstream from the bolt that computes these branches for the step `owner`."""
        before: list[str] = []
        for branch in branches:
            feed, steps = branch.feed, list(dict.fromkeys([*branch.views, owner]))
            keeper = ""
            if isinstance(feed, Table):
                if self.kinds.get(feed.name) == "static":
                    self.kinds[feed.name] = "source"
                before += branch.views or [feed.name]
            elif feed is not None:
                keeper = _table_kept_by(feed) or steps[0]
                self._follow_stage(feed, keeper)
                before += branch.views or [keeper]
            for step in steps:
                # The rows of the step that owns the stage above have entered it there.
                self._runs(step, component, step != keeper and (is_counted or step != owner))
        names = [name for name in dict.fromkeys(before) if name != owner]
        self.labels[component] = f"{_listed(names)} → {owner}" if names else f"rows of {owner}"

    def _follow_stage(self, stage: Stage | Revising, owner: str) -> None:
        if stage not in self.followed:
            self.followed.add(stage)
            above, keeper = self.parts.stages[stage]
            branches = [branch for side in stage.inputs for branch in side]
            self._follow(above, branches, owner, is_counted=self.kinds[owner] == "view")  # a table has its own
            self._runs(owner, keeper)
            self.labels[keeper] = f"state of {owner}"

    def outline(self) -> Outline:
        for name, inputs in self.inputs.items():
            kinds = {self.kinds[one] for one in inputs}
            if self.kinds[name] == "view" and name not in self.components and kinds <= {"static", "lookup"}:
                self.kinds[name] = "lookup" if "lookup" in kinds else "static"
        # The planner may have merged a view into the query that reads it. Then it begins where that one does.
        readers = [name for name in self.inputs if name in self.components]
        for name in readers:
            for view in [one for one in self.inputs[name] if self.kinds[one] == "view" and one not in self.components]:
                self._runs(view, next(iter(self.components[name])), is_counted=True)
                readers.append(view)
        for component, steps in self.entries.items():
            self.labels.setdefault(component, _listed(steps))
        for table, spout in self.parts.spouts.items():
            self.labels.setdefault(spout, table.name)
        return Outline(tuple(map(self._step, self.inputs)), _distinct(self.labels))

    def _step(self, name: str) -> OutlineStep:
        components = tuple(self.components.get(name, ()))
        counting = [one for one in components if name in self.entries.get(one, ())]
        counted_at = next(iter(counting or (components if self.kinds[name] == "view" else ())), "")
        others = [unescaped(one) for one in self.entries.get(counted_at, ()) if one != name]
        inputs = tuple(map(unescaped, self.inputs[name]))
        changes = self.changes.get(name, {})
        return OutlineStep(unescaped(name), self.kinds[name], inputs, components, counted_at, tuple(others), **changes)


def _is_query_of_view(node: Node) -> bool:
    """A view that comes first in brackets also has the joins that follow it, and these are not its own."""
    return node.arg_key == "this" and node.parent is not None and VIEW in node.parent.meta


def _changes_of(output: Output, table: Table) -> dict[str, Any]:
    """How the rows that a sink gets replace and delete earlier ones."""
    if output.is_log:
        return {"delete_if": {unescaped([*output.rows.columns][-1]): DELETE}}
    marks = table.options.get("delete_if") or {}
    replaces = marks or not traits_of(table).has_message_keys  # which may only choose the partition
    return {"key": tuple(map(unescaped, table.key)) if replaces else (), "delete_if": dict(marks)}


def _table_kept_by(feed: Stage | Revising) -> str:
    """The name of the source with a key whose current rows this step keeps, or ""."""
    (first, *others) = [branch for side in feed.inputs for branch in side]
    if not others and not first.views and isinstance(first.feed, Table) and first.feed.changes:
        return first.feed.name
    return ""


def _listed(names: Iterable[str]) -> str:
    found = list(names)
    return ", ".join(found if len(found) <= NAMED_MAX else [found[0], "…", found[-1]])


def _distinct(labels: Mapping[str, str]) -> dict[str, str]:
    """Those that say more than the component's name. Equal ones get numbers. A backtick would end a name in a text."""
    seen = Counter[str]()
    found = {}
    for component, label in labels.items():
        seen[label] += 1
        found[component] = unescaped(label).replace("`", "'") + f" ({seen[label]})" * (seen[label] > 1)
    return {component: label for component, label in found.items() if label != component}
