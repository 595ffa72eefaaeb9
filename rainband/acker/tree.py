"""The part of a tuple tree that one worker sees."""

from __future__ import annotations

from mypy_extensions import i32, i64, mypyc_attr


@mypyc_attr(acyclic=True)
class Tree:
    """The part of one tuple tree that this worker sees.

    `count` is the number of its tuples in this worker that are not finished, and `edges` the XOR of the ids of tuples
    that arrived from or left for other workers. `own` is true in the worker whose spout emitted the root, and
    `tracked_here` if that worker also tracks the whole tree, and not a separate acker. Both are false in a proxy.

    There may be millions of trees, so the fields fill exactly 64 bytes. Trees have no header for the garbage collector.
    Only `message_id` can lead back to a tree, and it is released with the verdict.
    """

    def __init__(
        self,
        root: i64,
        own: bool = False,
        tracked_here: bool = False,
        message_id: object = None,
        started: float = 0.0,
    ) -> None:
        self.root = root
        self.edges: i64 = 0
        self.message_id = message_id
        self.started = started
        self.count: i32 = 0
        self.own = own
        self.tracked_here = tracked_here
        self.failed = False
        self.announced = False


@mypyc_attr(acyclic=True)
class TreeGroup(Tree):
    """Several trees that a tuple with more than one anchor belongs to. They may be groups themselves."""

    def __init__(self, parents: list[Tree]) -> None:
        Tree.__init__(self, 0)
        self.parents = parents
        self.known_leaves: list[Tree] = []
        for parent in parents:
            parent.count += 1

    def leaves(self) -> list[Tree]:
        """The trees of the group, one for each root, because each tree may get the id of a tuple only once."""
        if not self.known_leaves:
            found: dict[int, Tree] = {}
            # Many paths may lead to one group, and their number multiplies with each level.
            seen: set[Tree] = set()
            todo: list[Tree] = list(self.parents)
            while todo:
                tree = todo.pop()
                if not isinstance(tree, TreeGroup):
                    found.setdefault(int(tree.root), tree)
                elif tree not in seen:
                    seen.add(tree)
                    todo.extend(tree.known_leaves or tree.parents)
            self.known_leaves = list(found.values())
        return self.known_leaves


def anchor_of_all(trees: list[Tree]) -> Tree | None:
    """The anchor of a tuple that belongs to all of `trees`. If they are one tree, it needs no group."""
    if not trees:
        return None
    if trees[-1] is trees[0] and trees.count(trees[0]) == len(trees):
        return trees[0]
    # The group releases exactly the trees that it has held, so it must not see what the caller appends later.
    return TreeGroup(trees.copy())


def roots_behind(anchor: object) -> tuple[int, ...]:
    """Return the roots of a tuple's anchor. A tuple that is saved, but holds no tree, has these in its place."""
    if isinstance(anchor, TreeGroup):
        return tuple([int(leaf.root) for leaf in anchor.leaves()])
    if isinstance(anchor, Tree):
        return (int(anchor.root),)
    return anchor if isinstance(anchor, tuple) else ()


def stand_in_for(roots: tuple[int, ...]) -> Tree:
    """Return an anchor that passes these roots on to what is emitted, without a read time."""
    return TreeGroup([Tree(root, started=float("inf")) for root in roots])
