"""The values that are computed for each row before a stage keeps it. There, a row that fails takes no other along."""

from __future__ import annotations

from collections.abc import Iterable

from sqlglot import exp

from rainband.sql.syntax import Node, column, label, unique, unwrapped

AROUND_CALLS = (exp.Window, exp.Filter, exp.WithinGroup, exp.IgnoreNulls, exp.RespectNulls)
AROUND_VALUES = (exp.Where, exp.Order, exp.Ordered, exp.Distinct, exp.WindowSpec, exp.IgnoreNulls, exp.RespectNulls)


class Arguments:
    """Columns are named after their expression, so that a changed query finds them again in the state."""

    def __init__(self, columns: Iterable[str]) -> None:
        self.taken = list(columns)
        self.values: dict[str, Node] = {}

    def name(self, wanted: str) -> str:
        """A name that no other column has."""
        self.taken.append(unique(wanted, self.taken))
        return self.taken[-1]

    def add(self, value: Node) -> str:
        """The name of the column that will have this value."""
        value = unwrapped(value)
        name = next((name for name, known in self.values.items() if known == value), None)
        if name is None:
            name = value.name if isinstance(value, exp.Column) else self.name(label(value))
            self.values[name] = value.copy()
        return name

    def lift(self, call: Node) -> Node:
        """The call of an aggregate or window function, with columns as its arguments."""
        call = call.copy()
        self._lift(call, is_call=True)
        return call

    def _lift(self, node: Node, is_call: bool) -> None:
        for child in list(node.iter_expressions()):
            if is_call and isinstance(node, AROUND_CALLS) and child.arg_key == "this":
                self._lift(child, is_call=True)
            elif isinstance(child, AROUND_VALUES):
                self._lift(child, is_call=False)
            elif child.find(exp.Column):
                child.replace(column(self.add(child)))
