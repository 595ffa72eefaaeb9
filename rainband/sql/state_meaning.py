"""Describes the `Basis` of the components of a query."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence

from msgspec.structs import replace

from rainband.sql.plan import Branch, Holding, Origin, Revising, Revision, Stage, Table
from rainband.topology.traits.basis import Basis, make_digest
from rainband.windows.features import describe_features

Feed = Table | Stage | Revising | None
GROUPINGS = ("group", "totals", "session", "aggregate")
NAME_OR_CONSTANT = re.compile(r"""'[^']*'|"[^"]*"|\b\d+\b""")
AS_OF_SIDES = [re.compile(rf'\b{is_left} AS "?__is_left\b') for is_left in ("TRUE", "FALSE")]  # see `AsOfJoin`
NAME = re.compile(r'"([^"]+)"|(\w+)')


class Bases:
    """Describes the steps of one script. `spout_of` gives the component that emits a table."""

    def __init__(self, spout_of: Callable[[Table], str]) -> None:
        self._spout_of = spout_of
        self._paths: dict[Feed, str] = {}
        self._constants: dict[Feed, set[str]] = {}  # in the statements that read each step

    def note_readers(self, sides: Sequence[Sequence[Branch]]) -> None:
        """Note the constants, such as labels, that tell equal steps apart. In a join, numbers depend on the side."""
        if len(sides) == 1:
            for branch in sides[0]:
                self._constants.setdefault(branch.feed, set()).update(_list_constants(branch.sql))

    def describe_results(self, role: str, branches: Sequence[Branch]) -> Basis:
        """Return the basis of a bolt that has this `role` for the results of a query."""
        return Basis(recipe=make_digest(role, self._digest_branches(branches)))

    def describe_step(self, step: Stage | Revising, query: str) -> Basis:
        """Return the basis of the bolt that keeps the state of a step. Call it once all readers are noted."""
        made_from: dict[str, set[str]] = {}
        computed = set()
        among = set()
        for name, table, origin in _find_origins(step):
            # A change of the watermark's column is reported for the source.
            columns = {f"{table.name}.{column}" for column in origin.columns.difference(table.times)}
            made_from.setdefault(name, set()).update(columns)
            among |= {f"{table.name}.{column}" for column in table.columns}
            if not origin.is_copy:
                computed.add(name)
        sides = _list_sides(step)
        frames = step.revision.only_frames if isinstance(step, Revising) else None
        return replace(
            describe_features(frames.features) if frames else Basis(),
            recipe=make_digest(query, self._digest_path(step), sorted(self._constants.get(step, ()))),
            sources=tuple([tuple(sorted(map(self._spout_of, _find_tables(side)))) for side in sides]),
            sides=tuple([self._digest_side(side) for side in sides]),
            made_from={name: tuple(sorted(columns)) for name, columns in sorted(made_from.items()) if columns},
            computed=tuple(sorted(computed)),
            among=tuple(sorted(among)),
        )

    def _digest_path(self, feed: Feed) -> str:
        """Return a digest of a step, and of all that leads to it."""
        if feed is None:
            return ""
        if isinstance(feed, Table):
            return feed.state_name
        if feed not in self._paths:
            inputs = [self._digest_branches(side) for side in feed.inputs]
            self._paths[feed] = make_digest(_keeping_of(feed).layout(), inputs)
        return self._paths[feed]

    def _digest_branches(self, branches: Sequence[Branch]) -> str:
        return make_digest(sorted([(self._digest_path(branch.feed), branch.sql) for branch in branches]))

    def _digest_side(self, side: Sequence[Branch]) -> str:
        """Return a digest of only what stays the same if it becomes the other side: its feeds, views and texts."""
        feeds = [(self._digest_path(branch.feed), branch.views) for branch in side]
        texts = [[text for text in _list_constants(branch.sql) if not text.isdigit()] for branch in side]
        return make_digest(sorted(feeds), sorted(texts))


def describe_table(table: Table, inferred: dict[str, str]) -> Basis | None:
    """Return the basis of the spout that reads a table, if its rows have an event time or `inferred` types."""
    if not table.times or table.has_arrival_time:
        return Basis(inferred=inferred) if inferred else None
    column = table.times[0]
    names = {column}
    if column in table.computed:
        names = {(quoted or bare) for quoted, bare in NAME.findall(table.computed[column])}
    time = tuple([name for name in table.columns if name in names])
    return Basis(time=time, among=tuple(table.columns), inferred=inferred)


def _keeping_of(step: Stage | Revising) -> Holding | Revision:
    return step.holding if isinstance(step, Stage) else step.revision


def _list_sides(step: Stage | Revising) -> Sequence[Sequence[Branch]]:
    """Return the branches of both sides of a join, or none for another step. An ASOF JOIN has both in one input."""
    if len(step.inputs) == 2:
        return step.inputs
    sides = [[branch for branch in step.inputs[0] if side.search(branch.sql)] for side in AS_OF_SIDES]
    return sides if all(sides) else ()


def _find_origins(step: Stage | Revising) -> Iterator[tuple[str, Table, Origin]]:
    """Yield the stored columns that come straight from a table. A step that keeps whole rows depends only on keys."""
    keeping = _keeping_of(step)
    for side, branches, place in zip(keeping.sides, step.inputs, ("", " on the right"), strict=False):
        for branch in branches:
            for name, origin in branch.origins.items():
                if isinstance(branch.feed, Table) and (keeping.kind in GROUPINGS or name in side.keys):
                    yield f"column {name}{place}", branch.feed, origin


def _find_tables(branches: Sequence[Branch]) -> set[Table]:
    feeds = list(dict.fromkeys([branch.feed for branch in branches]))
    for feed in feeds:  # which grows
        if isinstance(feed, Stage | Revising):
            feeds += [branch.feed for side in feed.inputs for branch in side if branch.feed not in feeds]
    return {feed for feed in feeds if isinstance(feed, Table)}


def _list_constants(sql: str) -> list[str]:
    """Return its texts and numbers, but not those in names: UNION ALL names its columns after its first part."""
    return [token for token in NAME_OR_CONSTANT.findall(sql) if not token.startswith('"')]
