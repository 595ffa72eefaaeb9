"""Finds the steps of a script that must keep their rows in order, because the newest row of a key wins in a sink.

The search starts at each sink with a key, and follows the key's columns upstream. It ends where at most one row can
have that key, such as at a GROUP BY or a source with that PRIMARY KEY. So other queries sort nothing.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from rainband.sql.connectors import is_ordered
from rainband.sql.plan import TIME, Branch, Holding, Ordering, Revising, Revision, Stage, Table
from rainband.sql.planning.aggregation.windows import BOUNDS
from rainband.sql.planning.aliases import unescaped
from rainband.sql.planning.script import Output

Key = frozenset[str]
StatefulStep = Stage | Revising

# Their results have an order of their own: that of their windows, of their ORDER BY, or of a table's versions.
OWN_ORDER = ("group", "totals", "session", "all", "versions", "whole")


class Keeper(NamedTuple):
    """The sink, or the bolt after a query between bolts, that needs the results with the same `key` in order."""

    name: str
    key: tuple[str, ...]
    is_table: bool = False


class OrderedStep(NamedTuple):
    """A step with state whose rows must reach the `keeper` in order.

    One without an `ordering` groups windows by another key. It needs no sort, but its tasks can overtake each other.
    """

    step: StatefulStep
    ordering: Ordering | None
    keeper: Keeper


def find_keeper(output: Output, reader: Keeper | None) -> Keeper | None:
    """Return what needs this result in order, if anything does. `reader` is what comes after the script's SELECT."""
    table = output.table
    if table is None:
        return reader
    return Keeper(table.name, tuple(table.key), is_table=True) if table.key and is_ordered(table) else None


def needs_order(output: Output, keeper: Keeper | None) -> bool:
    """Whether several rows of this result may have the same key in its keeper, where the newest must win."""
    if keeper is None or output.rows.changes or (output.is_log and not keeper.is_table):
        return False
    return not _is_unique(output.rows.branches, frozenset(keeper.key))


def find_ordered_steps(output: Output, keeper: Keeper | None) -> Iterator[OrderedStep]:
    """Yield the steps above the keeper of this result whose order decides which row of a key wins."""
    if keeper is not None and not (output.is_log and keeper.is_table):
        yield from _find_above(output.rows.branches, frozenset(keeper.key), keeper)


def describe_rekeying(step: StatefulStep) -> str:
    """Say how a step divides rows, such as "joins by site". Returns "" for the tail of a step, which has its key."""
    rules = _rules_of(step)
    keys = ", ".join([unescaped(name) for name in rules.sides[0].keys])
    if rules.kind == "computed":
        return "keeps its results by row"
    if rules.kind == "join":
        return f"joins by {keys}"
    if rules.kind == "order" and rules.meaning.startswith("ASOF"):
        return "joins by the keys of its ASOF JOIN"
    if rules.kind == "latest" or rules.keeps_first:
        return f"deduplicates by {keys}"
    if rules.kind in ("over", "order", "top", "recompute") and not rules.is_unique:
        return f"partitions by {keys}"
    return "" if rules.kind == "tail" else "groups them by another key"


def _find_above(branches: Sequence[Branch], key: Key, keeper: Keeper) -> Iterator[OrderedStep]:
    for branch in branches:
        step = branch.feed
        if not isinstance(step, Stage | Revising) or _is_unique([branch], key):
            continue
        rules = _rules_of(step)
        if rules.kind in OWN_ORDER:
            if isinstance(step, Stage) and _splits_windows(branch, step, key):
                yield OrderedStep(step, None, keeper)
            continue
        keys = _keys_of_sides(step, _key_above(branch, key))
        is_split = _is_split(step, keys)
        # The side that has the sink's key decides which pair is the newest.
        leading_side = max(range(len(keys)), key=lambda side: len(keys[side] - set(rules.sides[side].keys)))
        yield OrderedStep(step, Ordering(is_split=is_split, leading_side=leading_side), keeper)
        for inputs, side_key in zip(step.inputs, keys, strict=True):
            if side_key or len(keys) == 1:
                yield from _find_above(inputs, side_key, keeper)


def _is_split(step: StatefulStep, keys: Sequence[Key]) -> bool:
    """Whether rows that agree in the `keys` of their side may be in different buckets."""
    rules, first = _rules_of(step), step.inputs[0][0]
    if rules.kind == "tail" and isinstance(first.feed, Stage):  # it has the buckets of that stage
        return _is_split(first.feed, _keys_of_sides(first.feed, _key_above(first, keys[0])))
    return not all(map(_is_determined, step.inputs, [side.keys for side in rules.sides], keys))


def _splits_windows(branch: Branch, stage: Stage, key: Key) -> bool:
    """Whether a later window replaces an earlier one of the same `key`, which may be in another bucket."""
    used = frozenset([name for column in key & branch.origins.keys() for name in branch.origins[column].columns])
    if stage.columns.keys().isdisjoint(BOUNDS) or not used.isdisjoint(BOUNDS):
        return False
    return _is_split(stage, _keys_of_sides(stage, used))


def _is_unique(branches: Sequence[Branch], key: Key) -> bool:
    """Whether the rows with equal values in these columns all stem from one row, or from one group."""
    if len(branches) != 1:
        return False
    (branch,) = branches
    step, key = branch.feed, _key_above(branch, key)
    if step is None:
        return True
    if isinstance(step, Table):
        return bool(step.key) and not step.replaces and key >= set(step.key)
    rules = _rules_of(step)
    keys = _keys_of_sides(step, key)
    if rules.kind == "join":
        return _has_unique_pairs(step, keys)
    if isinstance(rules, Holding) and rules.kind in ("group", "totals"):
        return key >= set(rules.order) - {TIME}
    if rules.kind in OWN_ORDER:
        return False
    picks_one = rules.is_unique or rules.row_number in key
    if picks_one and _is_determined(step.inputs[0], rules.sides[0].keys, keys[0]):
        return True
    return _is_unique(step.inputs[0], keys[0])


def _has_unique_pairs(step: StatefulStep, keys: Sequence[Key]) -> bool:
    """Whether the key picks one row of a side, and that row has one partner at most."""
    sides = _rules_of(step).sides
    for side, other in ((0, 1), (1, 0)):
        has_one_partner = _is_unique(step.inputs[other], keys[other] | set(sides[other].keys))
        if _is_unique(step.inputs[side], keys[side]) and has_one_partner:
            return True
    return False


def _key_above(branch: Branch, key: Key) -> Key:
    """The columns of a branch's feed that are equal wherever its columns `key` are."""
    origins = [branch.origins[name] for name in key if name in branch.origins]
    above = frozenset([name for origin in origins if origin.is_copy for name in origin.columns])
    return above if above.isdisjoint(BOUNDS) else above.union(BOUNDS)  # either bound tells the window


def _keys_of_sides(step: StatefulStep, key: Key) -> list[Key]:
    """For each side of a step, its columns that are equal wherever the step's columns `key` are."""
    rules = _rules_of(step)
    if isinstance(step, Revising) and step.computes is not None:
        key = _key_above(step.computes, key)
    keys = [key.intersection(side.columns) for side in rules.sides]
    if rules.kind != "join":
        return keys
    for pair in zip(*[side.keys for side in rules.sides], strict=True):
        if any(_is_determined(step.inputs[side], [name], keys[side]) for side, name in enumerate(pair)):
            keys = [side_key | {name} for side_key, name in zip(keys, pair, strict=True)]
    return keys


def _is_determined(branches: Sequence[Branch], names: Sequence[str], key: Key) -> bool:
    """Whether the columns `names` of these branches are equal wherever their columns `key` are."""
    return all(name in key or any(_is_computed_from(branch, name, key) for branch in branches) for name in names)


def _is_computed_from(branch: Branch, name: str, key: Key) -> bool:
    return name in branch.origins and branch.origins[name].columns <= _key_above(branch, key)


def _rules_of(step: StatefulStep) -> Holding | Revision:
    return step.holding if isinstance(step, Stage) else step.revision
