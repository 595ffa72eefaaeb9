"""`Ledger`, with which a separate acker task tracks trees.

A root id has 63 bits: the number of the spout task (12), the incarnation of its worker (11) and a counter (40).
"""

from __future__ import annotations

from mypy_extensions import i64, mypyc_attr


@mypyc_attr(acyclic=True)
class AckerEntry:
    """What a separate acker knows about a root: the XOR so far, and the spout task, or 0 before the init arrives."""

    def __init__(self) -> None:
        self.edges: i64 = 0
        self.task: i64 = 0
        self.failed = False


class Verdict:
    """The result of a tree, for the spout task that emitted its root."""

    def __init__(self, root: int, task: int, done: bool) -> None:
        self.root = root
        self.task = task
        self.done = done


class Ledger:
    """The XORs of a separate acker task, as in Storm's Acker bolt. Reports may arrive in any order, even before init.

    `rotate()` is called every T. Trees that are not finished after 3T are forgotten without a verdict.
    """

    def __init__(self) -> None:
        self.buckets: list[dict[int, AckerEntry]] = [{}, {}, {}]

    def _entry(self, root: int) -> AckerEntry:
        for bucket in self.buckets:
            entry = bucket.get(root)
            if entry is not None:
                return entry
        entry = AckerEntry()
        self.buckets[0][root] = entry
        return entry

    def _forget(self, root: int) -> None:
        for bucket in self.buckets:
            if bucket.pop(root, None) is not None:
                return

    def _settle(self, root: int, entry: AckerEntry) -> Verdict | None:
        if entry.task == 0:
            return None
        if not entry.failed and entry.edges != 0:
            return None
        self._forget(root)
        return Verdict(root, int(entry.task), not entry.failed)

    def init(self, root: int, edges: int, spout_task: int) -> Verdict | None:
        """The task `spout_task` (> 0) has emitted `root`. `edges` is the XOR of the ids of its tuples."""
        assert spout_task > 0
        entry = self._entry(root)
        if entry.task != 0:
            return None
        entry.task = spout_task
        entry.edges ^= edges
        return self._settle(root, entry)

    def ack(self, root: int, edges: int) -> Verdict | None:
        """`edges` is the XOR of the ids of the tuples that were consumed and emitted."""
        entry = self._entry(root)
        entry.edges ^= edges
        return self._settle(root, entry)

    def fail(self, root: int) -> Verdict | None:
        entry = self._entry(root)
        entry.failed = True
        return self._settle(root, entry)

    def reset_timeout(self, root: int) -> int:
        """Keep `root` for another 3T. Returns the spout task to notify, or 0 if it is not known."""
        entry = self._entry(root)
        self._forget(root)
        self.buckets[0][root] = entry
        return int(entry.task)

    def fail_where(self, spout_tasks: frozenset[int]) -> list[Verdict]:
        """Fail every tree emitted by one of `spout_tasks`."""
        roots = [root for bucket in self.buckets for root, entry in bucket.items() if int(entry.task) in spout_tasks]
        return [verdict for root in roots if (verdict := self.fail(root)) is not None]

    def oldest_roots(self) -> list[int]:
        """Return the roots that the next `rotate` would forget."""
        return list(self.buckets[-1])

    def discard(self, root: int) -> None:
        self._forget(root)

    def rotate(self) -> int:
        """Forget the oldest bucket, and return how many trees were in it."""
        forgotten = len(self.buckets.pop())
        self.buckets.insert(0, {})
        return forgotten

    def __len__(self) -> int:
        return sum(len(bucket) for bucket in self.buckets)
