"""Two ways in which the changes of a declared key can come in a misleading order."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from rainband.sql.plan import TRUNCATE, WEIGHT
from rainband.sql.running.hashing import hashes_of
from rainband.sql.running.tables import Arrow

OWNERS_MAX = 200_000
SAMPLED_ROWS = 200  # of each batch
SAMPLED_KEYS = 10_000
SEVERAL_PARTITIONS = (
    "the key {key} of {table} has changes in the partitions {one} and {other}, so an older change may replace a newer "
    "one. Let the producer choose the partition by the PRIMARY KEY"
)


class KeyOwners:
    """Which row of a database has each declared key, where that is not the database's key.

    A statement that swaps two values changes one row after the other. The first takes the key of the second, which
    then deletes its old key. That deletion must not remove the first row.
    """

    def __init__(self) -> None:
        self.transaction = -1
        self.owners: dict[tuple[Any, ...], tuple[Any, ...]] = {}

    def is_outdated(self, change: Any) -> bool:
        """Whether this change deletes a key that another row has taken in the same transaction."""
        relation = change.relation
        if change.op not in ("insert", "delete") or relation.key == relation.reader_key or not relation.key:
            return False
        if change.transaction.lsn != self.transaction or len(self.owners) >= OWNERS_MAX:
            self.transaction, self.owners = change.transaction.lsn, {}
        declared = tuple([change.cells[place] for place in relation.reader_key])
        if change.op == "insert":
            self.owners[declared] = change.key
            return False
        return bool(self.owners.get(declared, change.key) != change.key)


class PartitionWatch:
    """Looks for a key whose changes come through several partitions, among a sample of the keys."""

    def __init__(self, table: str, key: Sequence[str]) -> None:
        self.table = table
        self.key = list(key)
        self.partitions: dict[int, str] = {}  # by the hash of a key
        self.has_found = False

    def notice(self, partition: str, rows: Arrow) -> str:
        """What to tell the user about these rows, once. Otherwise ''."""
        if self.has_found:
            return ""
        sample = rows[:SAMPLED_ROWS]
        sample = sample.filter(sample[WEIGHT].to_numpy() != TRUNCATE).select(self.key)
        for index, number in enumerate(hashes_of(sample, self.key).tolist()):
            if len(self.partitions) < SAMPLED_KEYS:
                self.partitions.setdefault(number, partition)
            if (other := self.partitions.get(number, partition)) != partition:
                self.has_found, key = True, f"{sample[index : index + 1].to_pylist()[0]!r:.100}"
                return SEVERAL_PARTITIONS.format(key=key, table=self.table, one=other, other=partition)
        return ""
