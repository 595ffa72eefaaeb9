"""`Flow`: the steps in the text of a script, and which of them reads which. Any text has one, also a wrong one."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from itertools import dropwhile, pairwise

from sqlglot import exp

from rainband.sql.planning.aggregation.windows import FORMS
from rainband.sql.query import RESULT
from rainband.sql.syntax import QueryRefused, function_name, parse
from rainband.ui.editor.forms.connector_forms import connector_forms
from rainband.ui.editor.forms.fields import Values
from rainband.ui.editor.forms.sql_writing import MISSING, name_in
from rainband.ui.editor.forms.step_forms import read_view
from rainband.ui.editor.forms.table_forms import options_in, read_table
from rainband.ui.editor.lexing import NEWLINE, Token, Tokens, match, outermost, source_of, tokens_of

MODIFIERS = ("or", "replace", "temp", "temporary", "materialized")
QUERIES = ("select", "with", "from", "values", "(", "pivot", "unpivot", "describe")


@dataclass(eq=False)
class Statement:
    """`kind` is table, view, function, insert, select or other. `end` is behind its semicolon, if it has one."""

    tokens: Tokens
    end: int
    kind: str = "other"
    name: Token | None = None
    step: Step | None = None
    reads: list[tuple[Token, Step]] = field(default_factory=list)

    @property
    def start(self) -> int:
        return self.tokens[0].start

    @property
    def definition(self) -> Tokens:
        """What follows its name."""
        return self.tokens[self.tokens.index(self.name) + 1 :] if self.name else self.tokens

    @property
    def query(self) -> Tokens:
        rest = self.definition
        if self.kind in ("select", "insert"):
            return rest
        return next((rest[place + 1 :] for place, token in outermost(rest) if token.word == "as"), ())


@dataclass(eq=False)
class Step:
    """A box on the canvas. Its `statements` are the one that declares it, and those that insert into it."""

    name: str
    statements: list[Statement]
    functions: frozenset[str]
    readers: list[Step] = field(default_factory=list)
    stays_sql: bool = False

    @property
    def first(self) -> Statement:
        return self.statements[0]

    @property
    def inputs(self) -> list[Step]:
        return list(dict.fromkeys([step for statement in self.statements for _, step in statement.reads]))

    @cached_property
    def options(self) -> dict[str, Tokens]:
        return options_in(self.first.definition) if self.first.kind == "table" else {}

    @property
    def connector(self) -> str:
        return self.options["connector"][0].value.lower() if "connector" in self.options else ""

    @property
    def is_view(self) -> bool:
        return self.first.kind != "table" or (bool(self.first.query) and not self.connector)

    @property
    def is_sink(self) -> bool:
        is_written = len(self.statements) > 1 or bool(self.first.query)
        return bool(self.connector) and (is_written or (self.connector, "source") not in connector_forms())

    @cached_property
    def form(self) -> tuple[str, Values]:
        """Its kind and its values. A table that fits no form has the value `definition`."""
        if self.is_view:
            names = [token for token in references(self.first) if token.text != MISSING]
            # A form offers only steps that exist, so it would hide a typo.
            if self.stays_sql or len(names) > len(self.first.reads):
                return "sql", {"query": source_of(self.first.query)}
            return read_view(self.first.query, self.functions)
        side = "sink" if self.is_sink else "source"
        values = read_table(self.first.definition, side) or {"definition": source_of(self.first.definition)}
        if len(self.statements) == 2:
            query = self.statements[1].query
            plain = match(query, "SELECT * FROM {input:name}")
            values |= {"input": name_in(plain["input"]), "_is_plain": True} if plain else {"query": source_of(query)}
        return side, values


class Flow:
    """`steps` are by name, in the order of the text. `functions` are the statements that declare one, by its name.

    The views in `sql_steps` are steps of SQL, even if their queries fit a form.
    """

    def __init__(self, text: str, sql_steps: Collection[str] = ()) -> None:
        self.text = text
        self.newline = found[0] if (found := NEWLINE.search(text)) else "\n"
        self.statements = list(_statements(text))
        self.functions = {one.name.value.lower(): one for one in self.statements if one.name and one.kind == "function"}
        self.steps: dict[str, Step] = {}
        known: dict[str, Step] = {}
        for statement in self.statements:
            statement.reads = [
                (token, known[name]) for token in references(statement) if (name := token.value.lower()) in known
            ]
            name = statement.name.value if statement.name else RESULT
            if statement.kind == "insert" and name.lower() in known:
                statement.step = known[name.lower()]
                statement.step.statements.append(statement)
            elif statement.kind in ("table", "view", "select"):
                statement.step = Step(self._unused(name), [statement], frozenset(self.functions))
                statement.step.stays_sql = name in sql_steps
                self.steps[statement.step.name] = statement.step
                known |= {name.lower(): statement.step} if statement.name else {}
        for step in self.steps.values():
            for source in step.inputs:
                source.readers.append(step)

    def _unused(self, name: str) -> str:
        """A text may declare a name twice."""
        return next(
            one for one in [name, *[f"{name} ({n + 2})" for n in range(len(self.steps))]] if one not in self.steps
        )

    @property
    def parameters(self) -> tuple[str, ...]:
        """The names of its `$name` parameters, in the order of the text."""
        tokens = [token for statement in self.statements for token in statement.tokens]
        return tuple(dict.fromkeys([token.text[1:] for token in tokens if token.kind == "parameter"]))

    def place(self, offset: int) -> tuple[int, int]:
        """The line and the column, from 1."""
        lines = NEWLINE.split(self.text[:offset])
        return len(lines), len(lines[-1]) + 1

    def offset(self, line: int, column: int) -> int:
        """The reverse of `place`."""
        starts = [0, *[newline.end() for newline in NEWLINE.finditer(self.text)]]
        return starts[min(line, len(starts)) - 1] + column - 1

    def called_by(self, statement: Statement) -> list[Statement]:
        """The declarations of the Python functions that it calls."""
        pairs = pairwise(statement.tokens)
        names = dict.fromkeys([token.value.lower() for token, after in pairs if token.is_name and after.text == "("])
        return [self.functions[name] for name in names if name in self.functions]

    def module_of(self, function: Statement) -> str:
        """The module that `CREATE FUNCTION name AS 'module.function'` names."""
        path = next((token.value for token in function.definition if token.kind == "string"), "")
        return path.partition(":")[0] if ":" in path else path.rpartition(".")[0]


def upstream(steps: Iterable[Step]) -> set[Step]:
    """These steps, and all from which rows reach them."""
    found, waiting = set[Step](), list(steps)
    while waiting:
        if (step := waiting.pop()) not in found:
            found.add(step)
            waiting += step.inputs
    return found


def _statements(text: str) -> Iterable[Statement]:
    tokens: list[Token] = []
    for token in tokens_of(text):
        if token.text != ";":
            tokens.append(token)
        elif tokens:
            yield _classified(Statement(tokens, token.end))
            tokens = []
    if tokens:
        yield _classified(Statement(tokens, tokens[-1].end))


def _classified(statement: Statement) -> Statement:
    first, *rest = statement.tokens
    if first.word == "with":  # its queries may lead up to an INSERT
        first, *rest = next((rest[at:] for at, token in outermost(rest) if token.word == "insert"), statement.tokens)
    kind, *rest = [*dropwhile(lambda token: token.word in MODIFIERS, rest)] or [first]
    rest = rest[3:] if [token.word for token in rest[:3]] == ["if", "not", "exists"] else rest
    if rest and rest[0].is_name:
        if first.word == "create" and kind.word in ("table", "view", "function"):
            statement.kind, statement.name = kind.word, rest[0]
        elif first.word == "insert" and kind.word == "into":
            statement.kind, statement.name = "insert", rest[0]
    if first.word in QUERIES:
        statement.kind = "select"
    return statement


def references(statement: Statement) -> list[Token]:
    """The names by which it reads tables and views."""
    tokens = statement.tokens
    if statement.kind not in ("table", "view", "insert", "select") or not statement.query:
        return []
    offsets = _read_at(source_of(tokens))
    if offsets is not None:
        return [token for token in tokens if token.start - statement.start in offsets and token != statement.name]
    # Somebody is still typing it. It should keep its place on the canvas meanwhile.
    words = [token.word for token in tokens]
    return [
        token
        for at, token in enumerate(tokens[2:], 2)
        if token.is_name and (words[at - 1] in ("from", "join") or (words[at - 2] in FORMS and words[at - 1] == "("))
    ]


@lru_cache(maxsize=2000)
def _read_at(text: str) -> frozenset[int] | None:
    try:
        (parsed,) = parse(text)
    except QueryRefused, ValueError, RecursionError:
        return None
    names = [table.this for table in parsed.find_all(exp.Table) if not table.args.get("db")]
    names += [call.expressions[0].this for call in names if function_name(call) in FORMS and call.expressions]
    return frozenset(
        [name.meta.get("start", -1) for name in names if isinstance(name, exp.Identifier) and not _is_own(name)]
    )


def _is_own(name: exp.Expr) -> bool:
    """Whether a WITH around the name hides the step of that name."""
    node = name
    while node.parent is not None:
        clause = node.parent.args.get("with_")
        if isinstance(node.parent, exp.With):
            visible = node.parent.expressions[: node.index]
        else:
            visible = clause.expressions if clause is not None and clause is not node else []
        if any(named.alias.lower() == name.name.lower() for named in visible):
            return True
        node = node.parent
    return False
