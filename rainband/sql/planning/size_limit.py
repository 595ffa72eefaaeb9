"""Views, WITH and aliases are written out where they are used, so a short script can stand for a huge query."""

from __future__ import annotations

from sqlglot import exp

from rainband.sql.syntax import Node, QueryRefused, at

SELECT_WEIGHT = 100  # each one is checked by DuckDB, which costs as much as so many other nodes
WEIGHT_MAX = 100_000


class SizeLimit:
    """How much one statement may grow. What is written in the script itself is never too much."""

    def __init__(self, script: str = "") -> None:
        self.most = WEIGHT_MAX + 10 * len(script)

    def check(self, weight: int, place: Node) -> None:
        """Raises QueryRefused."""
        if weight > self.most:
            problem = "this query is too large once its views, WITH queries and aliases are expanded at each use"
            raise QueryRefused(at(place, problem), "Use each of them fewer times, or split the job in two")


def weight_of(query: Node) -> int:
    return sum([SELECT_WEIGHT if isinstance(node, exp.Select) else 1 for node in query.walk()])


def weight_of_aliases(select: exp.Select) -> int:
    """That of a select list, in which each value may use the aliases before it."""
    weights: dict[str, int] = {}
    for value in select.expressions:
        names = [node.name.lower() if isinstance(node, exp.Column) and not node.table else "" for node in value.walk()]
        if isinstance(value, exp.Alias):
            weights[value.alias.lower()] = sum([weights.get(name, 1) if name else 1 for name in names])
    return sum(weights.values())
