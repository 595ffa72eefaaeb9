"""The trees that a bolt starts when its watermark reaches a timer or a waiting tuple."""

from __future__ import annotations

from rainband.acker.pending import PendingTrees
from rainband.acker.tree import Tree


class TimerTrees:
    """The pending trees, each with the event time that is reported downstream until it is complete."""

    def __init__(self, pending: PendingTrees) -> None:
        self.pending = pending
        self.watermarks: dict[int, float] = {}

    def begin(self, watermark: float, now: float) -> Tree:
        tree = Tree(self.pending.new_root(), True, True, None, now)
        self.pending.add(tree)
        tree.count = 1
        self.watermarks[int(tree.root)] = watermark
        return tree

    def close(self, tree: Tree) -> None:
        """Remove a tree that is complete or lost."""
        self.pending.remove(tree.root)
        self.watermarks.pop(int(tree.root), None)

    def unfinished(self) -> list[Tree]:
        trees = [self.pending.get(root) for root in self.watermarks]
        return [tree for tree in trees if tree is not None]

    def lowest(self, watermark: float, begun_after: float) -> float:
        """`watermark`, or the time of the oldest pending tree that was started after `begun_after`, if there is one."""
        for root, found in self.watermarks.items():
            tree = self.pending.get(root)
            if tree is None or tree.started > begun_after:
                return found
        return watermark
