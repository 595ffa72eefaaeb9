"""Tracks tuple trees: finishes those that are complete, sends reports to the acker that tracks a root, and delivers
verdicts to spouts.

A tuple that is sent to another worker has a random id, its edge. Each worker XORs the edges that it sends and receives.
For example, a spout in A emits one tuple to B, where a bolt emits one back to A:

    A sends edge 5                      A's tree: 5
    B receives 5, sends edge 9          B reports 5 ^ 9 when it is done
    A receives 9, then B's report       A's tree: 5 ^ 9 ^ (5 ^ 9) = 0, and no tuple is left in A: ack

If B is done at the moment at which it sends edge 9, that tuple carries the report, and its receiver adds it to its own.
So along a chain of workers, only the last one sends an ack.

A root id contains the ordinal of the spout task that emitted it. The worker of that task tracks the tree, unless
`topology.acker.executors` is n > 0. Then a separate acker task does, the one with the number ordinal mod n.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from mypy_extensions import i64

from rainband.acker.ledger import Ledger, Verdict
from rainband.acker.pending import COUNTER_BITS, INCARNATION_BITS, PendingTrees
from rainband.acker.tree import Tree, TreeGroup
from rainband.errors import WireError
from rainband.messaging.codec.packing import number_at
from rainband.worker.flow.outbox import Outbox
from rainband.worker.flow.run_queue import RunQueue
from rainband.worker.flow.targets import Target
from rainband.worker.flow.wire import ID_BYTES, REPORT_BYTES
from rainband.worker.trees.failure_reasons import FAILED, LOST, TIMED_OUT

if TYPE_CHECKING:
    from rainband.worker.spouts.task import SpoutTask
    from rainband.worker.trees.timer_trees import TimerTrees

INDEX_SHIFT: Final = COUNTER_BITS + INCARNATION_BITS
ALL_ROOTS: Final = 0  # in place of a root whose timeout is restarted
NOT_PENDING: Final = 0  # in place of the edges of an init: the spout has its verdict, so the acker may forget the root


class RootTask:
    """Where the trees of one task are: `pending` and `spout` if it runs here, and the task that tracks them."""

    def __init__(self, ordinal: i64) -> None:
        self.ordinal = ordinal
        self.pending: PendingTrees | None = None
        self.spout: SpoutTask | None = None
        self.acker: Target | None = None


class TreeTracker:
    """The trees that this worker tracks: `spouts` by task, and `ledgers` by acker task.

    `root_tasks` are the tasks that start trees: spouts, and bolts that wait for their event clock (see `timer_trees`).
    """

    def __init__(self, run_queue: RunQueue, root_tasks: list[int], acker_tasks: list[int]) -> None:
        self.run_queue = run_queue
        self.root_tasks = root_tasks
        self.acker_tasks = acker_tasks
        self.targets: dict[int, Target] = {}
        self.spouts: dict[int, SpoutTask] = {}
        self.timer_trees: dict[int, TimerTrees] = {}
        self.ledgers: dict[int, Ledger] = {}
        self.late_reports: i64 = 0
        self.last = RootTask(-1)
        self.all_reset_at = -float("inf")
        self.has_timeouts = True

    def root_task(self, root: i64) -> RootTask:
        """The task of `root`. Trees come in long runs of one task, so the last answer is kept."""
        last = self.last
        if last.ordinal != root >> INDEX_SHIFT:
            last.ordinal = root >> INDEX_SHIFT
            task = self.spout_task(root)
            last.pending, last.spout = self.pending_of(task), self.spouts.get(task)
            last.acker = self.targets.get(self.acker_task_of(root))
        return last

    def tasks_changed(self) -> None:
        """Call this when a task has come or gone."""
        self.last.ordinal = -1

    def acker_task_of(self, root: i64) -> int:
        """The task whose worker tracks `root`, or 0 if the id cannot come from this topology."""
        index = root >> INDEX_SHIFT
        return self.acker_task_of_spout(int(index)) if index < len(self.root_tasks) else 0

    def acker_task_of_spout(self, ordinal: int) -> int:
        """The task whose worker tracks the trees of the spout task with this ordinal."""
        if self.acker_tasks:
            return self.acker_tasks[ordinal % len(self.acker_tasks)]
        return self.root_tasks[ordinal]

    def spout_task(self, root: i64) -> int:
        index = root >> INDEX_SHIFT
        return self.root_tasks[index] if index < len(self.root_tasks) else 0

    def pending_of(self, task: int) -> PendingTrees | None:
        """The pending trees that a task in this worker has started."""
        spout = self.spouts.get(task)
        if spout is not None:
            return spout.emitter.pending
        # Bolts that wait for their event clock start trees, too.
        trees = self.timer_trees.get(task)
        return None if trees is None else trees.pending

    def tree_tracked_here(self, root: i64) -> Tree | None:
        """The open tree of `root`, if this worker alone tracks it."""
        pending = self.root_task(root).pending
        tree = pending.get(root) if pending is not None else None
        # A tree that a separate acker tracks gets a proxy here, whose reports go to that acker.
        return tree if tree is not None and tree.tracked_here else None

    def outbox_of(self, task: int) -> Outbox | None:
        target = self.targets.get(task)
        return target.outbox if target is not None else None

    def process_trees(self) -> None:
        """Process all trees that have failed, or have no tuple left in this worker, since the last call."""
        run_queue = self.run_queue
        while run_queue.empty_trees or run_queue.failed_trees:
            if run_queue.failed_trees:
                failed = run_queue.failed_trees
                # Replace the list, because failing a tree may add others.
                run_queue.failed_trees = []
                for tree in failed:
                    self.fail_tree(tree)
            empty = run_queue.empty_trees
            if empty:
                position = 0
                # Iterate by position, because processing a group releases its parents, which may extend this list.
                while position < len(empty):
                    tree = empty[position]
                    position += 1
                    # Another tuple of the tree may have arrived since.
                    if tree.count == 0 and not tree.failed:
                        self.process_empty_tree(tree)
                empty.clear()

    def process_empty_tree(self, tree: Tree) -> None:
        # This worker alone tracks the tree. `edges` is 0 when the others have reported all that was sent to them.
        if tree.tracked_here:
            if tree.edges == 0:
                self.finish_tree(tree, True)
        # A tuple with several anchors is finished, so release each of their trees.
        elif isinstance(tree, TreeGroup):
            for parent in tree.parents:
                self.run_queue.release(parent)
            tree.parents = tree.known_leaves = []
        # The tree was started here, but a separate acker tracks it, which must get the edges that have left once.
        elif tree.own:
            if not tree.announced:
                # None of its tuples has left this worker, so the acker never has to know of it.
                if tree.edges == 0:
                    self.finish_tree(tree, True)
                else:
                    tree.announced = True
                    edges = tree.edges
                    tree.edges = 0
                    self.send_init(int(tree.root), int(edges), self.spout_task(tree.root))
        # This is a proxy for a tree that another worker tracks, which gets a report of the edges that came in and left.
        elif tree.edges != 0:
            edges = tree.edges
            tree.edges = 0
            self.route_report(tree.root, edges)

    def finish_tree(self, tree: Tree, done: bool, reason: int = FAILED) -> None:
        """Finish a tree of this worker with a verdict. Only the first verdict counts."""
        spout = self.root_task(tree.root).spout
        if spout is not None:
            self.close_tree(spout, tree, done, reason)
        elif (task := self.spout_task(tree.root)) in self.timer_trees:
            self.timer_trees[task].close(tree)

    def close_tree(self, spout: SpoutTask, tree: Tree, done: bool, reason: int) -> None:
        # A tree may fail and be completed in the same pass. Only the first verdict finds it here.
        if spout.emitter.pending.remove(tree.root) is not None:
            # The pass began before the bolts of this worker ran, and their time is part of the latency.
            spout.settle(tree, done, reason, max(self.run_queue.now, self.run_queue.turn_ended_at))

    def fail_tree(self, tree: Tree) -> None:
        if tree.own:
            self.finish_tree(tree, False)
            # A separate acker tracks it, too.
            if not tree.tracked_here and tree.announced:
                self.fail_root(tree.root)
        else:
            self.fail_root(tree.root)

    def route_report(self, root: i64, edges: i64) -> None:
        """Report that this worker has consumed and emitted some edges of `root`. `edges` is the XOR of their ids."""
        task = self.root_task(root)
        if task.pending is not None and not self.acker_tasks:
            self.apply_report(task.pending, root, edges)
            return
        outbox = task.acker.outbox if task.acker is not None else None
        if outbox is not None:
            outbox.reports.add_report(root, edges)
            if not outbox.dirty:
                outbox.mark()
            return
        ledger = self.ledgers.get(self.acker_task_of(root))
        if ledger is not None:
            self.deliver_verdict(ledger.ack(int(root), int(edges)))

    def apply_report(self, pending: PendingTrees, root: i64, edges: i64) -> None:
        tree = pending.get(root)
        # It has timed out or failed before, and its spout got that verdict.
        if tree is None:
            self.late_reports += 1
            return
        tree.edges ^= edges
        # While tuples of the tree are still in this worker, it is finished by the last of them.
        if tree.count == 0 and tree.edges == 0 and not tree.failed:
            self.finish_tree(tree, True)

    def send_init(self, root: int, edges: int, spout_task: int) -> None:
        task = self.acker_task_of(root)
        ledger = self.ledgers.get(task)
        if ledger is not None:
            if edges == NOT_PENDING:
                ledger.discard(root)
            else:
                self.deliver_verdict(ledger.init(root, edges, spout_task))
            return
        outbox = self.outbox_of(task)
        if outbox is not None:
            outbox.inits.extend((root, edges, spout_task))
            outbox.mark()

    def fail_root(self, root: int, reason: int = FAILED) -> None:
        """Fail `root`, wherever it is tracked."""
        task = self.acker_task_of(root)
        owner = self.spout_task(root)
        pending = self.pending_of(owner)
        if pending is not None:
            tree = pending.get(root)
            if tree is None:
                self.late_reports += 1
            else:
                # Tuples of the tree may still be in queues here. The last of them must not complete it.
                tree.failed = True
                self.finish_tree(tree, False, reason)
            # No separate acker tracks it, so no other worker needs to know.
            if task == owner:
                return
        ledger = self.ledgers.get(task)
        if ledger is not None:
            self.deliver_verdict(ledger.fail(root))
            return
        outbox = self.outbox_of(task)
        if outbox is not None:
            outbox.fails.append(root)
            outbox.mark()

    def deliver_verdict(self, verdict: Verdict | None) -> None:
        """Pass the verdict of a separate acker on to the spout task that emitted the root."""
        if verdict is None:
            return
        self.route_verdict(verdict.root, verdict.done)

    def route_verdict(self, root: int, done: bool) -> None:
        """Deliver a verdict to a spout here, or send it to the worker where the spout runs now."""
        task = self.spout_task(root)
        spout = self.spouts.get(task)
        if spout is None:
            outbox = self.outbox_of(task)
            if outbox is not None:
                outbox.verdicts.append(root)
                outbox.verdicts.append(1 if done else 0)
                outbox.mark()
            return
        tree = spout.emitter.pending.get(root)
        if tree is None:
            self.late_reports += 1
            return
        # As above, the last tuple here must not complete a tree that has failed.
        tree.failed = not done
        self.finish_tree(tree, done)

    def reset_timeout(self, tree: Tree) -> None:
        """Restart the timeout of a tree's root, at its spout and at its acker."""
        root = int(tree.root)
        self.reset_root_timeout(root)
        # Spout and acker may run in the same worker, which needs only one message.
        for box in dict.fromkeys((self.outbox_of(self.spout_task(root)), self.outbox_of(self.acker_task_of(root)))):
            if box is not None:
                box.timeout_resets.append(root)
                box.mark()

    def reset_all_timeouts(self, outboxes: list[Outbox]) -> None:
        """Restart the timeouts in all workers. Rows wait for a rate limit, also in the queues before that task."""
        self.reset_root_timeout(ALL_ROOTS)
        for box in outboxes:
            box.timeout_resets.append(ALL_ROOTS)
            box.mark()

    def reset_root_timeout(self, root: int) -> None:
        """Restart the timeout of `root` in the trees that this worker tracks."""
        if root == ALL_ROOTS:
            self.all_reset_at = self.run_queue.now
        spout = self.spouts.get(self.spout_task(root))
        # The question of an acker task must not hide the age of a row: see `rotate_ledgers`.
        if spout is not None and (self.has_timeouts or not self.acker_tasks):
            spout.emitter.pending.reset_timeout(root, self.run_queue.now)
        ledger = self.ledgers.get(self.acker_task_of(root))
        if ledger is not None:
            # The acker forgets old trees by itself, and would never complete this one.
            ledger.reset_timeout(root)
        if spout is not None and self.acker_tasks and not self.has_timeouts and spout.emitter.pending.get(root) is None:
            self.send_init(root, NOT_PENDING, spout.task)

    def rotate_ledgers(self) -> int:
        """Let the acker tasks forget their oldest trees, and return how many.

        Without timeouts, nobody would replay those rows. Their timeouts are reset instead, to which a spout answers
        NOT_PENDING if the entry only comes from late reports.
        """
        forgotten = 0
        for ledger in self.ledgers.values():
            if not self.has_timeouts:
                for root in ledger.oldest_roots():
                    self.reset_timeout(Tree(root))
            forgotten += ledger.rotate()
        return forgotten

    def receive_reports(self, reports: bytes) -> None:
        """Raises WireError if the last one is cut off."""
        at: i64 = 0
        end: i64 = len(reports)
        if end % REPORT_BYTES:
            raise WireError("bad acks: a report is truncated")
        while at < end:
            self.route_report(number_at(reports, at, ID_BYTES), number_at(reports, at + ID_BYTES, ID_BYTES))
            at += REPORT_BYTES

    def receive_inits(self, values: list[int]) -> None:
        for position in range(0, len(values), 3):
            # The acker task may have moved since this was sent, so look for it again.
            self.send_init(values[position], values[position + 1], values[position + 2])

    def receive_verdicts(self, values: list[int]) -> None:
        for position in range(0, len(values), 2):
            self.route_verdict(values[position], values[position + 1] != 0)

    def expire(self, timeout_s: float) -> int:
        """Fail every root older than `timeout_s`. Returns their number."""
        count = 0
        for spout in self.spouts.values():
            for tree in spout.emitter.pending.expired(self.run_queue.now - timeout_s):
                # Some of its tuples may still be in queues here, and must not finish it a second time.
                tree.failed = True
                count += 1
                self.finish_tree(tree, False, TIMED_OUT)
        return count

    def fail_spouts(self, tasks: frozenset[int]) -> int:
        """Fail all pending trees of the given spout tasks that this worker tracks. Returns their number."""
        count = 0
        for task, spout in self.spouts.items():
            if task in tasks:
                # This iterates over a copy, because each verdict removes a tree.
                for tree in spout.emitter.pending.trees():
                    tree.failed = True
                    count += 1
                    self.finish_tree(tree, False, LOST)
        for ledger in self.ledgers.values():
            for verdict in ledger.fail_where(tasks):
                count += 1
                self.deliver_verdict(verdict)
        return count

    @property
    def pending_count(self) -> int:
        return sum(len(spout.emitter.pending) for spout in self.spouts.values())
