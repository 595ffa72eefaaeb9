"""Recognizes a bolt that keeps rows, or their sums, in its attributes until `tick` passes them on."""

from __future__ import annotations

import ast
import inspect
import re
from collections.abc import Iterable, Mapping
from types import FunctionType

from rainband.topology.checks.inspection import tree_of

EMITS = frozenset(["emit", "emit_many", "emit_direct"])
COLLECTS = frozenset(["append", "appendleft", "extend", "add", "put", "put_nowait", "update"])
# Calls with which a tick may prune or log what it keeps, but cannot pass it on.
HOUSEKEEPING = re.compile(
    r"len|list|dict|set|sorted|sum|min|max|"
    r".*\.(clear|pop|popleft|popitem|discard|remove|items|keys|values|time|monotonic|debug|info|ping)"
)


def buffers_for_tick(members: Mapping[str, object]) -> bool:
    """Whether the class with these members buffers rows, and does not just prune a cache or emit a heartbeat."""
    on_tick = find_reachable(members, ["tick"])
    on_row = find_reachable(members, ["execute", "execute_batch"])
    tick_emits = any(EMITS.intersection(method.__code__.co_names) for method in on_tick)
    if tick_emits and not any(EMITS.intersection(method.__code__.co_names) for method in on_row):
        return True
    targets = [ast.unparse(target) for node in _walk(on_row) for target in _find_modified(node, tick_emits)]
    kept = {attribute[0] for target in targets if (attribute := re.match(r"self\.\w+", target))}
    nodes = _walk(on_tick)
    called = {ast.unparse(node.func) for node in nodes if isinstance(node, ast.Call)}
    if all(map(HOUSEKEEPING.fullmatch, called - {f"self.{method.__name__}" for method in on_tick})):
        return False
    unread = {part for node in nodes if _ignores_contents(node, tick_emits) for part in ast.walk(node)}
    return any(ast.unparse(node) in kept for node in nodes if isinstance(node, ast.Attribute) and node not in unread)


def _ignores_contents(node: ast.AST, tick_emits: bool) -> bool:
    """Whether a node only assigns to a collection, clears it, or measures it for something other than an emit."""
    if isinstance(node, ast.Attribute | ast.Subscript):
        return not isinstance(node.ctx, ast.Load) or getattr(node, "attr", "") == "clear"
    return isinstance(node, ast.Call) and ast.unparse(node.func) == "len" and not tick_emits


def find_reachable(members: Mapping[str, object], names: list[str]) -> list[FunctionType]:
    """Return these methods, and those that they name."""
    methods: list[FunctionType] = []
    for name in names:
        member = members.get(name)
        if inspect.isfunction(member) and (method := inspect.unwrap(member)) not in methods:
            methods.append(method)
            names += method.__code__.co_names
    return methods


def _walk(methods: Iterable[FunctionType]) -> list[ast.AST]:
    return [node for tree in map(tree_of, methods) if tree for node in ast.walk(tree)]


def _find_modified(node: ast.AST, tick_emits: bool) -> list[ast.expr]:
    """Return what a node adds to. Caches and statistics are assigned too, so that counts only if `tick` emits."""
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr in COLLECTS:
        return [node.func.value]
    if isinstance(node, ast.AugAssign) and (tick_emits or isinstance(node.target, ast.Subscript)):
        return [node.target]
    return node.targets if isinstance(node, ast.Assign) and tick_emits else []
