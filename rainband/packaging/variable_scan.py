"""Reads from the user's source which environment variables and arguments workers will read, only for warnings.

Code belongs to a *scope*: a module's body, a function, or a method. Workers run the bodies of the modules that they
load, the callbacks of components, the functions of stream steps, and whatever those import or call by name. Any other
code may run only while the topology is built, so it does not count: a missed warning is better than a false one.
"""

from __future__ import annotations

import ast
import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from importlib.util import resolve_name

from rainband.packaging.unimported_modules import NEVER_TRUE

BODY, WORKERS, UNKNOWN = "<body>", "<workers>", "<unknown>"
IMPORTING = ("import_module", "__import__", "files")
PARSING_ARGUMENTS = ("parse_args", "parse_known_args", "parse_intermixed_args", "parse_known_intermixed_args")
LOADING_DOTENV = ("load_dotenv", "dotenv_values", "read_env")
COMPONENT = re.compile(r"(Bolt|Spout|Sink|DoFn|\bSource|\bReader)\b")
CALLBACK = re.compile(r"(execute|process)\w*|prepare|open|start|setup|initialize|next_tuple|read|write|tick|on_\w+")
STEPS = frozenset({"map", "flat_map", "map_batches", "map_with_state", "filter", "branch", "key_by", "aggregate"})
Function = ast.FunctionDef | ast.AsyncFunctionDef


@dataclass
class Scope:
    """What one piece of code does."""

    reads: set[str] = field(default_factory=set)
    calls: set[str] = field(default_factory=set)  # as they are written, such as "config.read_fee"
    imports: set[str] = field(default_factory=set)  # relative ones begin with dots
    dotted_texts: set[str] = field(default_factory=set)  # by which a framework may import, as in "shop.settings"
    settings: set[str] = field(default_factory=set)  # the variables of `BaseSettings` fields, in any case
    loads_dotenv: bool = False
    reads_arguments: bool = False  # of the command line


class VariableScan:
    """The scopes of one module, by name: BODY, WORKERS, "function", "Class.method", or "Class" for its constructor."""

    def __init__(self, tree: ast.AST) -> None:
        self.scopes: defaultdict[str, Scope] = defaultdict(Scope)
        self.assigned: set[str] = set()  # the variables that its body sets
        self.argv_names = {"sys.argv"}
        nodes = [(tree, BODY)]
        for node, scope in nodes:  # which grows
            self._note(node, scope)
            nodes += self._place_children(node, scope)

    def _place_children(self, node: ast.AST, scope: str) -> list[tuple[ast.AST, str]]:
        match node:
            case ast.If() if ast.unparse(node.test) in NEVER_TRUE:
                return [*[(line, UNKNOWN) for line in node.body], *[(line, scope) for line in node.orelse]]
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                return _place_function(node, scope, node.name)
            case ast.Lambda() if scope != WORKERS:
                return [(node.body, UNKNOWN)]
            case ast.ClassDef():
                return [pair for line in node.body for pair in _place_member(line, scope, node)]
            case ast.Call(func=ast.Attribute(attr=method)) if method in STEPS:
                return [(node.func, scope), *[self._place_argument(each, scope) for each in node.args + node.keywords]]
        return [(child, scope) for child in ast.iter_child_nodes(node)]

    def _place_argument(self, argument: ast.AST, scope: str) -> tuple[ast.AST, str]:
        """Workers call the function of a stream step."""
        if isinstance(argument, ast.Lambda):
            return argument.body, WORKERS
        function = argument
        if isinstance(argument, ast.Call) and name_of(argument.func) == "partial" and argument.args:
            function = argument.args[0]
        self.scopes[WORKERS].calls.add(_write_name(function))
        return argument, scope

    def _note(self, node: ast.AST, scope: str) -> None:
        self.scopes[scope].imports.update(list_imports(node))
        match node:
            case ast.Constant(value=str(text)) if "." in text:
                self.scopes[scope].dotted_texts.add(text)
            case ast.ImportFrom(module="decouple"):
                self.scopes[scope].loads_dotenv = True
            case ast.ImportFrom(module="sys"):
                self.argv_names.update([alias.asname or "argv" for alias in node.names if alias.name == "argv"])
            case ast.Subscript() if _write_name(node.value) in self.argv_names:  # not Django's `"test" in sys.argv`
                self.scopes[scope].reads_arguments |= ast.unparse(node.slice) != "0"
            case ast.Call():
                self._note_call(node, scope)
            case ast.Subscript(slice=ast.Constant(value=str(name))) if name_of(node.value) == "environ":
                if not isinstance(node.ctx, ast.Store):
                    self.scopes[scope].reads.add(name)
                elif scope == BODY:
                    self.assigned.add(name)
            case ast.Compare(left=ast.Constant(value=str(name))) if name_of(node.comparators[0]) == "environ":
                self.scopes[scope].reads.add(name)
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                self.scopes.setdefault(node.name, Scope())
            case ast.ClassDef():
                constructor = self.scopes[scope if scope == WORKERS else node.name]
                if "BaseSettings" in map(name_of, node.bases):
                    self._note_settings(node, constructor)

    def _note_settings(self, model: ast.ClassDef, constructor: Scope) -> None:
        source = ast.unparse(model)
        prefix = "".join(re.findall(r"env_prefix\W+(\w*)'", source))
        constructor.settings |= {prefix + name_of(line.target) for line in model.body if type(line) is ast.AnnAssign}
        constructor.loads_dotenv |= "env_file" in source

    def _note_call(self, call: ast.Call, scope_name: str) -> None:
        scope = self.scopes[scope_name]
        called = name_of(call.func)
        scope.calls.add(_write_name(call.func))
        scope.loads_dotenv |= called in LOADING_DOTENV or any(word.arg == "_env_file" for word in call.keywords)
        scope.reads_arguments |= called in PARSING_ARGUMENTS and not call.args and not call.keywords
        if not (call.args and isinstance(name := getattr(call.args[0], "value", None), str)):
            return
        is_of_environ = name_of(getattr(call.func, "value", None)) == "environ"
        if is_of_environ and called == "setdefault" and scope_name == BODY:
            self.assigned.add(name)
        elif called == "getenv" or (is_of_environ and called == "get"):
            scope.reads.add(name)


def find_worker_scopes(
    scans: Mapping[str, VariableScan], packages: Mapping[str, str], loaded: Iterable[str]
) -> set[tuple[str, str]]:
    """Return the module and the name of each scope that workers run, once they have `loaded` these modules.

    `packages` has the package in which the relative imports of each module start.
    """
    pending = [(module, WORKERS) for module in scans] + _list_bodies(loaded, scans)
    reached = set()
    while pending:
        module, name = place = pending.pop()
        if place in reached:
            continue
        reached.add(place)
        scope = scans[module].scopes.get(name, Scope())
        imported = [*resolve_imports(scope.imports, packages[module]), *scope.dotted_texts & scans.keys()]
        pending += _list_bodies(imported, scans)
        for call in scope.calls:
            pending += _resolve(call, module, scans)
    return reached


def _list_bodies(imported: Iterable[str], scans: Mapping[str, VariableScan]) -> list[tuple[str, str]]:
    """The bodies that these imports run, including those of their parent packages. No worker runs the script's."""
    modules = {name.rsplit(".", depth)[0] for name in imported for depth in range(name.count(".") + 1)}
    return [(module, BODY) for module in modules - {"__main__"} if module in scans]


def _resolve(call: str, module: str, scans: Mapping[str, VariableScan]) -> list[tuple[str, str]]:
    """The scopes that a call in `module` may mean. A name that it does not define was imported from another."""
    if call in scans[module].scopes:
        return [(module, call)]
    places = [(other, call.removeprefix(other.rpartition(".")[2] + ".")) for other in scans]
    return [(other, name) for other, name in places if name in scans[other].scopes]


def _place_function(function: Function, outer: str, inner: str) -> list[tuple[ast.AST, str]]:
    """Its defaults and decorators belong to the `outer` scope."""
    head: list[ast.AST] = [function.args, *function.decorator_list]
    inner = WORKERS if outer == WORKERS else inner
    return [*[(part, outer) for part in head], *[(line, inner) for line in function.body]]


def _place_member(member: ast.AST, outer: str, owner: ast.ClassDef) -> list[tuple[ast.AST, str]]:
    if not isinstance(member, Function):
        return [(member, outer)]
    for node in ast.walk(member):
        if isinstance(node, ast.Name) and node.id in ("self", "cls"):
            node.id = owner.name  # so that its calls name the scopes of this class
    is_component = any(COMPONENT.search(ast.unparse(base)) for base in owner.bases)
    if is_component and CALLBACK.fullmatch(member.name):
        return _place_function(member, outer, WORKERS)
    is_constructor = member.name in ("__init__", "__post_init__")
    return _place_function(member, outer, owner.name if is_constructor else f"{owner.name}.{member.name}")


def list_imports(node: ast.AST) -> list[str]:
    """Return what one statement or call imports. Relative names begin with dots, and some names are no modules."""
    match node:
        case ast.Import():
            return [alias.name for alias in node.names]
        case ast.ImportFrom():
            parent = "." * node.level + (f"{node.module}." if node.module else "")
            return [parent + alias.name for alias in node.names]
        case ast.Call(args=[ast.Constant(value=str(name)), *_]) if name_of(node.func) in IMPORTING:
            return [name]
    return []


def resolve_imports(names: Iterable[str], package: str) -> list[str]:
    """Return the absolute forms of the `names` that a module of this `package` imports."""
    resolved = []
    for name in names:
        with suppress(ImportError):  # it leads out of the top-level package
            resolved.append(resolve_name(name, package))
    return resolved


def _write_name(node: ast.AST) -> str:
    """The text of a dotted name, or "" for any other expression."""
    if not isinstance(node, ast.Attribute):
        return getattr(node, "id", "")
    owner = _write_name(node.value)
    return f"{owner}.{node.attr}" if owner else ""


def name_of(node: ast.AST | None) -> str:
    """The last part of a dotted name, or ""."""
    return getattr(node, "id", "") or getattr(node, "attr", "")
