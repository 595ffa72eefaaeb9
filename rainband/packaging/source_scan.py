"""Reads from a module's source what it imports, and which environment variables it uses. This serves only warnings."""

from __future__ import annotations

import ast
import warnings
from contextlib import suppress
from functools import lru_cache

from rainband.packaging.unimported_modules import NEVER_TRUE
from rainband.packaging.variable_scan import VariableScan, list_imports


class SourceScan:
    """What one module does."""

    def __init__(self, tree: ast.AST) -> None:
        self.imports: set[str] = set()  # relative ones begin with dots
        self.texts: set[str] = set()
        self.variables = VariableScan(tree)
        nodes = [tree]
        for node in nodes:  # which grows
            self.imports.update(list_imports(node))
            if isinstance(node, ast.Constant) and isinstance(node.value, str):
                self.texts.add(node.value)
            if isinstance(node, ast.If) and (test := ast.unparse(node.test)) in NEVER_TRUE:
                nodes += node.body if "__main__" in test else []
                nodes += node.orelse
            else:
                nodes += ast.iter_child_nodes(node)


@lru_cache(256)
def scan_source(source: bytes) -> SourceScan:
    with suppress(SyntaxError, ValueError, RecursionError), warnings.catch_warnings(action="ignore"):
        return SourceScan(ast.parse(source))
    return SourceScan(ast.parse(""))
