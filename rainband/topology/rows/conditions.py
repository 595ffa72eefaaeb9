"""Conditions on the fields of a tuple, such as `word == "rain" and count > 3`.

They have Python's syntax, but are never run as code: `ast` parses them, and the few supported operations become
functions here. So users who may look at tuples cannot run code through a condition.
"""

from __future__ import annotations

import ast
import operator
from collections.abc import Callable
from typing import Any, Protocol

from rainband.errors import UsageError

CHARACTERS_MAX = 1000
EXAMPLE = """For example: word == "rain" and count > 3"""
COMPARISONS: dict[type[ast.cmpop], Callable[[Any, Any], Any]] = {
    ast.Eq: operator.eq,
    ast.NotEq: operator.ne,
    ast.Lt: operator.lt,
    ast.LtE: operator.le,
    ast.Gt: operator.gt,
    ast.GtE: operator.ge,
    ast.Is: operator.is_,
    ast.IsNot: operator.is_not,
    ast.In: lambda value, group: value in group,
    ast.NotIn: lambda value, group: value not in group,
}


class HasFields(Protocol):
    """A tuple, or a dict of its fields. Raises KeyError for a field that it lacks."""

    def __getitem__(self, name: str, /) -> Any: ...


Term = Callable[[HasFields], Any]


class Condition:
    """A parsed condition. `fields` are the names that it uses. Raises UsageError if the text is not supported."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.fields: set[str] = set()
        if len(text) > CHARACTERS_MAX:
            raise UsageError(f"a condition of {len(text):,} characters is too long", f"Use {CHARACTERS_MAX:,} at most")
        try:
            tree = ast.parse(text.strip(), mode="eval")
        except (SyntaxError, ValueError, RecursionError, MemoryError) as error:
            reason = error.msg if isinstance(error, SyntaxError) else type(error).__name__
            raise UsageError(f"the condition {text!r} cannot be parsed: {reason}", EXAMPLE) from None
        self._term = self._read(tree.body)

    def holds(self, tup: HasFields) -> bool:
        """Whether the condition is true for a tuple. It is false if a field is missing or cannot be compared."""
        try:
            return bool(self._term(tup))
        except Exception:  # comparing the user's own types may raise anything
            return False

    def _read(self, node: ast.expr) -> Term:
        match node:
            case ast.Constant(value=value):
                return lambda tup: value
            case ast.Name(id=name):
                self.fields.add(name)
                return lambda tup: tup[name]
            case ast.BoolOp(op=ast.And(), values=values):
                terms = [self._read(value) for value in values]
                return lambda tup: all(term(tup) for term in terms)
            case ast.BoolOp(values=values):
                terms = [self._read(value) for value in values]
                return lambda tup: any(term(tup) for term in terms)
            case ast.UnaryOp(op=ast.Not(), operand=operand):
                term = self._read(operand)
                return lambda tup: not term(tup)
            case ast.UnaryOp(op=ast.USub(), operand=ast.Constant(value=int() | float() as number)):
                return lambda tup: -number
            case ast.List(elts=elements) | ast.Tuple(elts=elements) | ast.Set(elts=elements):
                terms = [self._read(element) for element in elements]
                return lambda tup: [term(tup) for term in terms]
            case ast.Compare():
                return self._read_comparison(node)
        what = f"{ast.unparse(node)!r}, which is not a field, a constant or a comparison"
        raise UsageError(f"the condition {self.text!r} contains {what}", EXAMPLE)

    def _read_comparison(self, node: ast.Compare) -> Term:
        """Read a chain of comparisons: `a < b < c` means `a < b and b < c`."""
        terms = [self._read(value) for value in (node.left, *node.comparators)]
        compares = [COMPARISONS[type(op)] for op in node.ops]

        def compare(tup: HasFields) -> bool:
            left = terms[0](tup)
            for function, term in zip(compares, terms[1:], strict=True):
                right = term(tup)
                if not function(left, right):
                    return False
                left = right
            return True

        return compare
