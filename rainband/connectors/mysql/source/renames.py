"""Follows the columns of a table through the ALTER TABLE statements in the binlog. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from rainband.connectors.mysql.source.statements import Effect
from rainband.sources.capture.changes import Relation

DROPPED = ""

Moves = dict[str, str]
"""The present names of columns that were renamed, by the names under which they are read. A dropped one has DROPPED."""


def name_after(effect: Effect, name: str) -> str:
    """The name of a column after a statement, or DROPPED. The clauses of a statement take effect together."""
    if name.lower() in map(str.lower, effect.dropped):
        return DROPPED
    return dict(zip(map(str.lower, effect.renamed_from), effect.renamed, strict=True)).get(name.lower(), name)


def follow_moves(moves: Mapping[str, str], effect: Effect, wanted: Collection[str]) -> tuple[Moves, list[str]]:
    """Return the moves after a statement, and the names that it gives to another column than the one that was read.

    `wanted` has the columns that the statement renames or drops, as far as the spout reads them.
    """
    before = {**moves, **{name: name for name in wanted}}
    new_names = {name.lower() for name in [*effect.added, *effect.renamed]}
    after = {}
    taken = []
    for name, last_name in before.items():
        new_name = name_after(effect, last_name)
        if new_name.lower() == name.lower():
            continue
        if name.lower() in new_names:
            taken.append(name)
        else:
            after[name] = new_name
    return after, taken


def with_aliases(relation: Relation, aliases: Mapping[str, str]) -> Relation:
    """Return a copy of `relation` in which some columns have other names."""
    names = [aliases.get(name, name) for name in relation.columns]
    loaders = dict(zip(names, relation.loaders, strict=True))
    return Relation(relation.oid, relation.name, loaders, [names[place] for place in relation.key])
