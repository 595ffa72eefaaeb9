"""Reads from a module's source what it imports, and which environment variables it uses. This serves only warnings."""

from __future__ import annotations

import ast
import re
import warnings
from contextlib import suppress
from functools import lru_cache

from rainband.packaging.left_behind import NEVER_TRUE

IMPORTING = ("import_module", "__import__", "files")
LOADING_DOTENV = ("load_dotenv", "dotenv_values", "read_env")
BUILDING = ("TopologyBuilder", "StreamBuilder", "create_topology")
BODY, FUNCTIONS, SUBMIT = "<body>", "<functions>", "<submit>"


class SourceScan:
    """What one module does. Code belongs to a *scope*: a top-level function, BODY, other FUNCTIONS, or SUBMIT."""

    def __init__(self, tree: ast.AST) -> None:
        self.imports: set[str] = set()  # relative ones begin with dots
        self.texts: set[str] = set()
        self.assigned: set[str] = set()
        self.fields: set[str] = set()  # the variables of its `BaseSettings` classes
        self.loads_dotenv = False
        self._reads: set[tuple[str, str]] = set()  # each is a scope and a name, as in `_calls`
        self._calls: set[tuple[str, str]] = set()
        nodes = [(tree, BODY)]
        for node, scope in nodes:  # which grows
            self._note(node, scope)
            if isinstance(node, ast.If) and (test := ast.unparse(node.test)) in NEVER_TRUE:
                nodes += [(child, SUBMIT) for child in node.body if "__main__" in test]
                nodes += [(child, scope) for child in node.orelse]
                continue
            inner = scope
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda):
                inner = getattr(node, "name", FUNCTIONS) if node.col_offset == 0 else FUNCTIONS
            nodes += [(child, inner) for child in ast.iter_child_nodes(node)]

    def list_variables(self, is_imported: bool) -> set[str]:
        """Return those that workers may read. They do not build the topology, nor run a body that is not imported."""
        skipped = {scope for scope, called in self._calls if called in BUILDING} - {BODY, FUNCTIONS}
        skipped |= {SUBMIT} if is_imported else {SUBMIT, BODY}
        called_by_workers = {called for scope, called in self._calls if scope not in skipped}
        skipped |= {called for _, called in self._calls} - called_by_workers
        return {name for scope, name in self._reads if scope not in skipped}

    def _note(self, node: ast.AST, scope: str) -> None:
        match node:
            case ast.Constant(value=str(text)):
                self.texts.add(text)
            case ast.Import():
                self.imports.update(alias.name for alias in node.names)
            case ast.ImportFrom():
                parent = "." * node.level + (f"{node.module}." if node.module else "")
                self.imports.update(parent + alias.name for alias in node.names)
                self.loads_dotenv |= node.module == "decouple"
            case ast.Call():
                self._note_call(node, scope)
            case ast.Subscript(slice=ast.Constant(value=str(name))) if _name_of(node.value) == "environ":
                self._reads.add((scope, name))
                if isinstance(node.ctx, ast.Store) and scope == BODY:
                    self.assigned.add(name)
            case ast.Compare(left=ast.Constant(value=str(name))) if _name_of(node.comparators[0]) == "environ":
                self._reads.add((scope, name))
            case ast.ClassDef() if "BaseSettings" in map(_name_of, node.bases):
                prefix = "".join(re.findall(r"env_prefix\W+(\w*)'", source := ast.unparse(node)))
                self.fields |= {prefix + _name_of(line.target) for line in node.body if isinstance(line, ast.AnnAssign)}
                self.loads_dotenv |= "env_file" in source

    def _note_call(self, call: ast.Call, scope: str) -> None:
        called = _name_of(call.func)
        self._calls.add((scope, called))
        self._calls.update((FUNCTIONS, _name_of(passed)) for passed in call.args)  # as in map(function)
        self.loads_dotenv |= called in LOADING_DOTENV or any(word.arg == "_env_file" for word in call.keywords)
        if call.args and isinstance(name := getattr(call.args[0], "value", None), str):
            is_of_environ = _name_of(getattr(call.func, "value", None)) == "environ"
            if called in IMPORTING:
                self.imports.add(name)
            elif is_of_environ and called == "setdefault" and scope == BODY:
                self.assigned.add(name)
            elif called == "getenv" or (is_of_environ and called == "get"):
                self._reads.add((scope, name))


def _name_of(node: ast.AST | None) -> str:
    return getattr(node, "id", "") or getattr(node, "attr", "")


@lru_cache(256)
def scan_source(source: bytes) -> SourceScan:
    with suppress(SyntaxError, ValueError, RecursionError), warnings.catch_warnings(action="ignore"):
        return SourceScan(ast.parse(source))
    return SourceScan(ast.parse(""))
