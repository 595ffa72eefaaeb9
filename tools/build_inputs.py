"""Decides whether the compiled engine is out of date, by a fingerprint of everything that the build depends on.

That is more than the files in `HOT`. mypyc inlines the constants of other modules, and generates checks and calls from
their types. So the fingerprint also covers the declaration of each name that a hot file imports, and of each name that
such a declaration mentions. The body of a function counts only where mypy infers a type from it.
"""

from __future__ import annotations

import ast
import hashlib
import re
import runpy
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from pathlib import Path

BUILD_FILES = ("setup.py", "pyproject.toml", "rainband/build.py")
WHOLE_MODULE = "*"


def fingerprint(root: Path, toolchain: str) -> str:
    """Changes whenever compiling the checkout at `root` could give other code. `toolchain` describes the compilers."""
    hot = [root / name for name in runpy.run_path(str(root / "rainband" / "build.py"))["HOT"]]
    whole_files = [*hot, *(root / "rainband").rglob("*.[ch]"), *(root / name for name in BUILD_FILES)]
    inputs = [f"{path.relative_to(root)}: {path.read_text('utf-8')}" for path in whole_files]

    declarations_in = cache(_declarations)
    waiting = {name for path in hot for name in _imports(ast.parse(path.read_bytes(), path), root)}
    seen = set(waiting)
    while waiting:
        path, name = waiting.pop()
        if path in hot:
            continue
        for statement in declarations_in(path)[name]:
            inputs.append(f"{path.relative_to(root)}: {name}: {ast.dump(statement)}")
            mentioned = {*_imports(statement, root), *((path, other) for other in _mentioned_names(statement))}
            waiting |= mentioned - seen
            seen |= mentioned
    return hashlib.sha256("\0".join([toolchain, *sorted(inputs)]).encode()).hexdigest()


def _imports(tree: ast.AST, root: Path) -> Iterator[tuple[Path, str]]:
    """The file and the name of everything that `tree` imports from rainband."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import | ast.ImportFrom):
            package = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
            for parts in (f"{package}{alias.name}".split(".") for alias in node.names):
                if parts[0] != "rainband":
                    continue
                if module := _file_of(root.joinpath(*parts)):
                    yield module, WHOLE_MODULE
                if parent := _file_of(root.joinpath(*parts[:-1])):
                    yield parent, parts[-1]


def _file_of(module: Path) -> Path | None:
    return next((path for path in (module / "__init__.py", Path(f"{module}.py")) if path.is_file()), None)


def _declarations(path: Path) -> dict[str, list[ast.stmt]]:
    """The statements at the top of a module, by the names that they bind."""
    module = _WithoutBodies().visit(ast.parse(path.read_bytes(), path))
    declarations = defaultdict(list)
    for statement in _split(module.body):
        for name in {WHOLE_MODULE, *_bound_names(statement)}:
            declarations[name].append(statement)
    return declarations


def _split(statements: list[ast.stmt]) -> Iterator[ast.stmt]:
    """Gives each imported name a statement of its own, so that one name does not bring in its neighbors."""
    for statement in statements:
        if isinstance(statement, ast.ImportFrom):
            yield from (ast.ImportFrom(statement.module, [alias], 0) for alias in statement.names)
        elif isinstance(statement, ast.If) and not statement.orelse:
            yield from (ast.If(statement.test, [inner], []) for inner in _split(statement.body))
        else:
            yield statement


def _bound_names(node: ast.AST) -> Iterator[str]:
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
        yield node.name
    elif isinstance(node, ast.alias):
        yield node.asname or node.name.partition(".")[0]
    elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
        yield node.id
    else:
        for child in ast.iter_child_nodes(node):
            yield from _bound_names(child)


def _mentioned_names(statement: ast.stmt) -> Iterator[str]:
    for node in ast.walk(statement):
        if isinstance(node, ast.Name):
            yield node.id
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):  # it may be a quoted type
            yield from re.findall(r"\w+", node.value)


class _WithoutBodies(ast.NodeTransformer):
    """Removes what cannot affect the code of an importing module: docstrings, and most function bodies."""

    def visit_Expr(self, node: ast.Expr) -> ast.AST | None:
        return None if isinstance(node.value, ast.Constant) else node

    def visit_FunctionDef(self, node: ast.FunctionDef | ast.AsyncFunctionDef) -> ast.AST:
        if any(map(_affects_types, ast.walk(node))):
            return self.generic_visit(node)
        node.body = []
        return node

    visit_AsyncFunctionDef = visit_FunctionDef


def _affects_types(node: ast.AST) -> bool:
    """mypy infers the type of an attribute from an assignment, and that of a coroutine from whether it yields."""
    assigns_attribute = isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
    return assigns_attribute or isinstance(node, ast.Yield)
