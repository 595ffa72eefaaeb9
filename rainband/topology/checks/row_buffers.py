"""Recognizes a bolt that keeps acked rows in its attributes until a later `execute` passes them on.

A batcher or a join passes on what it removes from such an attribute. A cache only discards it.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator, Mapping

from rainband.topology.checks.inspection import tree_of
from rainband.topology.checks.tick_buffers import COLLECTS, HOUSEKEEPING, find_reachable

ROW_CALLBACKS = ("execute", "execute_batch")
FILLS = COLLECTS | {"setdefault", "insert"}
REMOVES = frozenset(["pop", "popleft", "popitem", "clear", "get_nowait"])
HARMLESS = re.compile(r"next|iter|range|isinstance|.*\.(get|move_to_end)")
REPORTS = re.compile(r"print|.*\.(debug|info|warning|inc|observe)")  # whatever their arguments compute
Methods = dict[str, ast.FunctionDef | ast.AsyncFunctionDef]


def find_row_buffer(members: Mapping[str, object]) -> str | None:
    """Return an attribute, as in "self.parts", that `execute` fills, and empties when it passes the contents on."""
    methods = _parse(members, list(ROW_CALLBACKS))
    names = {_attribute_of(node) for method in methods.values() for node in ast.walk(method)}
    always_run = [statement for name in ROW_CALLBACKS for statement in _list_always_run(methods, name)]
    for name in sorted(filter(None, names)):
        uses = [AttributeUse(name, method) for method in methods.values()]
        is_scratch = any(_resets(statement, name) for statement in always_run)
        if is_scratch or any(use.puts_back() for use in uses):
            continue
        if any(use.fills() for use in uses) and any(use.drains() for use in uses):
            return name
    return None


def acks_at_once(members: Mapping[str, object]) -> bool:
    """Whether a ManualBolt acks no other tuples than those of the current call, so that it holds none."""
    methods = _parse(members, list(members))
    current = [(name, 0) for name in ROW_CALLBACKS]  # the methods that get such a tuple, and at which position
    own_acks = set()
    for name, position in current:  # which grows
        if name not in methods:
            continue
        for call, index in _list_calls_with_argument(methods[name], position):
            callee = _method_of(call)
            if callee == "ack":
                own_acks.add(call.func)
            elif (callee, index) not in current:
                current.append((callee, index))
    nodes = [node for method in methods.values() for node in ast.walk(method)]
    acks = {node for node in nodes if isinstance(node, ast.Attribute) and node.attr == "ack"}
    return bool(acks) and acks == own_acks


class AttributeUse:
    """What one method does with an attribute. `variables` have values from it, and `aliases` stand for all of it."""

    def __init__(self, name: str, method: ast.AST) -> None:
        self.name = name
        self.nodes = list(ast.walk(method))
        self.variables: set[str] = set()
        self.aliases: set[str] = set()
        self.popped: set[str] = set()
        bindings = sorted(_list_bindings(method), key=lambda binding: binding[0].lineno)
        for target, value in bindings:
            choices = _list_choices(value)
            if self.is_read_by(value) and not isinstance(value, ast.Await):  # a shared request is no row
                self.variables |= _names_bound_by(target)
            if any(ast.unparse(choice) == name for choice in choices):
                self.aliases |= _names_bound_by(target)
            if any(self._is_call_of(choice, REMOVES) for choice in choices):
                self.popped |= _names_bound_by(target)

    def is_read_by(self, expression: ast.AST) -> bool:
        return any(ast.unparse(node) in (self.name, *self.variables) for node in _list_references(expression))

    def fills(self) -> bool:
        return any(self.is_read_by(target) for target in self._list_filled())

    def puts_back(self) -> bool:
        """Whether it stores what it has just removed, unchanged, as an LRU cache or a pool does."""
        unchanged = self.popped - {ast.unparse(target) for target in self._list_filled()}
        stored: list[ast.expr] = []
        for node in self.nodes:
            if isinstance(node, ast.Assign) and _attribute_of(node.targets[0]):
                stored.append(node.value)
            elif isinstance(node, ast.Call) and self._is_call_of(node, COLLECTS):
                stored += node.args
        return any(ast.unparse(value) in unchanged for value in stored)

    def drains(self) -> bool:
        """Whether one block of statements both removes contents and passes them on."""
        for block in _list_blocks(self.nodes):
            for index, statement in enumerate(block):
                if self._removes(statement):
                    before = [earlier for earlier in block[:index] if not _returns_early(earlier)]
                    if any(map(self._passes_on, before + block[index:])):
                        return True
        return False

    def _is_call_of(self, node: ast.AST, methods: frozenset[str]) -> bool:
        if not isinstance(node, ast.Call) or not isinstance(node.func, ast.Attribute):
            return False
        return node.func.attr in methods and ast.unparse(node.func.value) == self.name

    def _is_part(self, node: ast.Attribute | ast.Subscript) -> bool:
        return _attribute_of(node) == self.name or ast.unparse(node.value) in self.aliases

    def _list_filled(self) -> Iterator[ast.expr]:
        for node in self.nodes:
            if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr in FILLS:
                yield node.func.value
            elif isinstance(node, ast.Subscript) and isinstance(node.ctx, ast.Store):
                yield node.value
            elif isinstance(node, ast.AugAssign) and isinstance(node.value, ast.List | ast.Name | ast.ListComp):
                yield node.target

    def _removes(self, statement: ast.stmt) -> bool:
        """Of a compound statement, only the header counts."""
        header = getattr(statement, "test", None) or getattr(statement, "iter", None)
        if header is None and hasattr(statement, "body"):
            return False
        for node in ast.walk(header or statement):
            if isinstance(node, ast.Attribute) and node.attr in REMOVES and self._is_part(node):
                return True
            if isinstance(node, ast.Subscript) and isinstance(node.ctx, ast.Del) and self._is_part(node):
                return True
        return _resets(statement, self.name)

    def _passes_on(self, node: ast.AST) -> bool:
        if isinstance(node, ast.Return) and node.value is not None:
            return self.is_read_by(node.value)
        if isinstance(node, ast.Call):
            if REPORTS.fullmatch(ast.unparse(node.func)):
                return False
            if self._receives_contents(node):
                return True
        return any(map(self._passes_on, ast.iter_child_nodes(node)))

    def _receives_contents(self, node: ast.Call) -> bool:
        callee = ast.unparse(node.func)
        if HOUSEKEEPING.fullmatch(callee) or HARMLESS.fullmatch(callee) or self.is_read_by(node.func):
            return False
        return any(map(self.is_read_by, [*node.args, *node.keywords]))


def _parse(members: Mapping[str, object], names: list[str]) -> Methods:
    """Return the syntax trees of these methods, and of those that they name."""
    methods: Methods = {}
    for tree in filter(None, map(tree_of, find_reachable(members, names))):
        for node in ast.walk(tree):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                methods[node.name] = node
                break
    return methods


def _attribute_of(node: ast.AST) -> str | None:
    """Return "self.parts" for that attribute, and for its items and methods."""
    match = re.match(r"self\.\w+", ast.unparse(node)) if isinstance(node, ast.Attribute | ast.Subscript) else None
    return match[0] if match else None


def _method_of(call: ast.Call) -> str:
    return ast.unparse(call.func).removeprefix("self.")


def _list_references(expression: ast.AST) -> list[ast.AST]:
    return [node for node in ast.walk(expression) if isinstance(node, ast.Name | ast.Attribute)]


def _list_bindings(method: ast.AST) -> Iterator[tuple[ast.expr, ast.expr]]:
    """Yield the target and the value of each assignment and loop."""
    for node in ast.walk(method):
        if isinstance(node, ast.Assign):
            yield from ((target, node.value) for target in node.targets)
        elif isinstance(node, ast.NamedExpr | ast.AnnAssign) and node.value is not None:
            yield node.target, node.value
        elif isinstance(node, ast.For | ast.comprehension):
            yield node.target, node.iter


def _list_choices(value: ast.expr) -> list[ast.expr]:
    """Return the expressions that an assignment may bind as they are."""
    if isinstance(value, ast.IfExp):
        return _list_choices(value.body) + _list_choices(value.orelse)
    if isinstance(value, ast.Tuple):
        return [choice for item in value.elts for choice in _list_choices(item)]
    return [value]


def _list_blocks(nodes: list[ast.AST]) -> Iterator[list[ast.stmt]]:
    """Yield the lists of statements that run together."""
    for node in nodes:
        if isinstance(node, ast.Try):
            yield node.body + node.orelse + node.finalbody
            continue
        for part in ("body", "orelse"):
            block = getattr(node, part, None)
            if isinstance(block, list):
                yield block


def _returns_early(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.If) and not statement.orelse and isinstance(statement.body[-1], ast.Return)


def _names_bound_by(target: ast.expr) -> set[str]:
    return {node.id for node in ast.walk(target) if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)}


def _resets(statement: ast.stmt, name: str) -> bool:
    """Whether a statement clears or replaces the whole attribute."""
    if isinstance(statement, ast.Assign):
        stored = [node for target in statement.targets for node in ast.walk(target) if isinstance(node, ast.Attribute)]
        return any(ast.unparse(node) == name and isinstance(node.ctx, ast.Store) for node in stored)
    return ast.unparse(statement) == f"{name}.clear()"


def _list_always_run(methods: Methods, name: str, callers: tuple[str, ...] = ()) -> Iterator[ast.stmt]:
    """Yield the statements that each call of a method runs, unless the method finds an attribute empty."""
    if name not in methods or name in callers:
        return
    for statement in methods[name].body:
        is_empty_check = isinstance(statement, ast.If) and re.fullmatch(r"not self\.\w+", ast.unparse(statement.test))
        if not is_empty_check and any(isinstance(node, ast.Return) for node in ast.walk(statement)):
            return
        yield statement
        if isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Call):
            yield from _list_always_run(methods, _method_of(statement.value), (*callers, name))


def _list_calls_with_argument(
    method: ast.FunctionDef | ast.AsyncFunctionDef, position: int
) -> Iterator[tuple[ast.Call, int]]:
    """Yield each call to which a method passes its own argument, and the position at which it does."""
    variables = _find_variables_of_argument(method, position)
    calls = [node for node in ast.walk(method) if isinstance(node, ast.Call)]
    for call in calls:
        for index, argument in enumerate(call.args):
            if ast.unparse(argument) in variables:
                yield call, index


def _find_variables_of_argument(method: ast.FunctionDef | ast.AsyncFunctionDef, position: int) -> set[str]:
    """Return the names that only ever stand for an argument or, in a loop, for its items."""
    parameters = [*method.args.posonlyargs, *method.args.args][1:]
    if position >= len(parameters):
        return set()
    argument = parameters[position].arg
    names = {argument}
    rebound: set[str] = set()
    for target, value in _list_bindings(method):
        if ast.unparse(value) == argument and isinstance(target, ast.Name):
            names.add(target.id)
        else:
            rebound |= _names_bound_by(target)
    return names - rebound
