"""Reads from a module's source what it imports, and which environment variables it uses. This serves only warnings."""

from __future__ import annotations

import ast
import warnings
from contextlib import suppress
from functools import lru_cache

from rainband.packaging.left_behind import NEVER_TRUE
from rainband.packaging.variable_scan import VariableScan, name_of

IMPORTING = ("import_module", "__import__", "files")


class SourceScan:
    """What one module does."""

    def __init__(self, tree: ast.AST) -> None:
        self.imports: set[str] = set()  # relative ones begin with dots
        self.texts: set[str] = set()
        self.variables = VariableScan(tree)
        nodes = [tree]
        for node in nodes:  # which grows
            self._note(node)
            if isinstance(node, ast.If) and (test := ast.unparse(node.test)) in NEVER_TRUE:
                nodes += node.body if "__main__" in test else []
                nodes += node.orelse
            else:
                nodes += ast.iter_child_nodes(node)

    def _note(self, node: ast.AST) -> None:
        match node:
            case ast.Constant(value=str(text)):
                self.texts.add(text)
            case ast.Import():
                self.imports.update(alias.name for alias in node.names)
            case ast.ImportFrom():
                parent = "." * node.level + (f"{node.module}." if node.module else "")
                self.imports.update(parent + alias.name for alias in node.names)
            case ast.Call(args=[ast.Constant(value=str(name)), *_]) if name_of(node.func) in IMPORTING:
                self.imports.add(name)


@lru_cache(256)
def scan_source(source: bytes) -> SourceScan:
    with suppress(SyntaxError, ValueError, RecursionError), warnings.catch_warnings(action="ignore"):
        return SourceScan(ast.parse(source))
    return SourceScan(ast.parse(""))
