"""Decodes messages from other workers and puts their tuples into the inboxes here. `wire` describes the messages."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import TYPE_CHECKING, Final

import msgspec
from mypy_extensions import i32, i64

from rainband.acker.tree import Tree, TreeGroup
from rainband.errors import EmitRefused, RainbandError, ValueRefused, WireError
from rainband.messaging.codec.packing import RECENT_TEXTS, unpack_rows
from rainband.messaging.codec.values import decode_apart, decode_rows
from rainband.messaging.codec.wrapped_rows import read_template
from rainband.topology.tuples import Source, Tuple, make_tuple
from rainband.worker.flow.edge_ids import EdgeIdGenerator
from rainband.worker.flow.outbox import Outbox
from rainband.worker.flow.read_times import ReadStamps
from rainband.worker.flow.receive_credit import ReceiveCredit
from rainband.worker.flow.run_queue import RunQueue
from rainband.worker.flow.targets import CYCLE_MAX, Target, cycle_is_full
from rainband.worker.flow.task_runner import TaskRunner
from rainband.worker.flow.wire import (
    ASK,
    READ_STAMP,
    AckMessage,
    Ids,
    RunReader,
    TupleMessage,
    all_roots,
    roots_by_tuple,
    tuples_in,
)

if TYPE_CHECKING:
    from rainband.worker.trees.tracker import TreeTracker

PROXIES_MASK: Final = 127  # a proxy that is replaced much later has left the processor's cache
OnError = Callable[[int, EmitRefused], None]
decode_data: Final = msgspec.msgpack.Decoder(TupleMessage).decode
decode_acks: Final = msgspec.msgpack.Decoder(AckMessage).decode
decode_credit: Final = msgspec.msgpack.Decoder(Ids).decode


def total_of(spans: list[int]) -> int:
    if not spans or min(spans) < 1:
        raise WireError("a span without tuples")
    return sum(spans)


def in_groups(ids: list[int], size: int) -> list[int]:
    if len(ids) % size:
        raise WireError(f"the number of ids is not a multiple of {size}")
    return ids


class ReceivedRuns:
    """The runs of one message, with what is needed to find the tree of each."""

    def __init__(self, runs: bytes, edge_ids: EdgeIdGenerator, further_roots: dict[int, list[int] | int]) -> None:
        self.reader = RunReader(runs)
        self.edge_ids = edge_ids  # the sender has generated the same ones, so they are not in the message
        self.further_roots = further_roots
        self.groups: dict[int, Tree] = {}  # by run


class Inbound:
    """Decodes messages from other workers and puts their tuples into the inboxes here."""

    def __init__(
        self,
        run_queue: RunQueue,
        tracker: TreeTracker,
        runners: dict[int, TaskRunner],
        targets: dict[int, Target],
        credit_limit: int,
        source_of: Callable[[int, int], Source],
        width_of: Callable[[int], int],
        pickle_types: frozenset[str],
        on_error: OnError,
    ) -> None:
        self.on_error = on_error
        # With state, no spout replays a failed tuple, so it goes here. An unreadable one comes with its sender.
        self.give_up: Callable[[int, Tuple, RainbandError, str], None] | None = None
        self.run_queue = run_queue
        self.tracker = tracker
        self.runners = runners
        self.targets = targets
        self.credit_limit = credit_limit
        self.source_of = source_of
        self.width_of = width_of
        self.pickle_types = pickle_types
        self.sources: dict[int, Source] = {}
        self.sender_credits: dict[str, dict[int, ReceiveCredit]] = {}
        self.address_of: dict[int, str] = {}
        self.proxies: list[Tree] = [Tree(0)] * (PROXIES_MASK + 1)
        self.recent_texts: list[object] = [None] * RECENT_TEXTS
        self.received: i64 = 0
        self.refused: i64 = 0
        self.stamps: ReadStamps | None = None  # only in a stateful topology
        self.reads_roots = False  # whether `read` gives tuples their roots
        self.read_at = inf  # of the message that is being delivered, if it has a stamp

    def receive_tuples(self, sender: str, payload: bytes) -> None:
        """Process one batch of tuples. Raises WireError for bytes that no worker of this version sends."""
        try:
            parts: TupleMessage = decode_data(payload)
        except (msgspec.DecodeError, ValueError) as error:
            raise WireError(f"bad tuples: {error}") from None
        self.receive_batch(sender, parts)

    def source(self, number: int, task: int) -> Source:
        # Keep one object per source, because all its tuples refer to it.
        key = number << 32 | task
        source = self.sources.get(key)
        if source is None:
            source = self.source_of(number, task)
            self.sources[key] = source
        return source

    def receive_batch(self, sender: str, parts: TupleMessage) -> None:
        """Process one batch of one stream. Refuse it as a whole if a task that emitted it has moved to another worker.
        """
        number, credited, targets, source_spans, runs, edge_state, further_roots, packed, data = parts
        tasks, spans = in_groups(source_spans, 2)[::2], source_spans[1::2]
        count = total_of(spans)
        rows, unread = self.decode(number, count, packed, data)
        # Most batches are for one task, which is then sent only once.
        if isinstance(targets, int):
            targets = [targets] * count
        if len(targets) != count or (runs and tuples_in(runs) != count):
            raise WireError("bad tuples: columns differ in length")
        # Check this before anything is counted or delivered, because such a batch is refused as a whole.
        for task in tasks:
            if self.address_of.get(task) != sender:
                self.refuse_batch(count, runs, further_roots)
                # The sender has counted them as sent, so it needs their credit back.
                if credited:
                    for target in targets:
                        self.return_credit(sender, target)
                return
        self.received += count
        if self.stamps is not None:
            stamp = further_roots.pop(READ_STAMP, None)
            self.read_at = self.stamps.time_of(stamp) if isinstance(stamp, int) else inf
        sources = [self.source(number, task) for task in tasks]
        trees = ReceivedRuns(runs, self.run_queue.edge_ids.restarted_from(edge_state), further_roots)
        self.deliver(sender, credited, rows, unread, targets, sources, spans, trees)

    def decode(
        self, number: int, count: int, packed: bytes, data: memoryview
    ) -> tuple[list[tuple[object, ...]], dict[int, ValueRefused]]:
        """The `count` rows of the stream `number`, and by position the errors of those that cannot be read."""
        width = self.width_of(number)
        unread: dict[int, ValueRefused] = {}
        if packed and data:
            template = read_template(decode_rows(data), width)
            rows = unpack_rows(packed, i64(count), i64(width) + template.width, self.recent_texts)
            if rows is not None:
                rows = [template.restore(row) for row in rows]
        elif packed:
            rows = unpack_rows(packed, i64(count), i64(width), self.recent_texts)
        else:
            try:
                rows = decode_rows(data, self.pickle_types)
            except WireError:
                # One bad value must not fail the whole batch. So decode each value separately, and keep the good rows.
                rows, unread = decode_apart(bytes(data), self.pickle_types)
        if rows is None or len(rows) != count or len(rows[0]) != width:
            raise WireError(f"bad tuples: rows do not fit stream number {number}")
        return rows, unread

    def read(self, payload: bytes) -> dict[int, list[Tuple]]:
        """The readable tuples in a message, by receiving task. Delivers nothing."""
        number, _, targets, source_spans, runs, _, further_roots, packed, data = decode_data(payload)
        roots = roots_by_tuple(runs, further_roots) if self.reads_roots else []
        rows, unread = self.decode(number, total_of(source_spans[1::2]), packed, data)
        tasks = [targets] * len(rows) if isinstance(targets, int) else targets
        by_task: dict[int, list[Tuple]] = {task: [] for task in set(tasks)}
        start = 0
        for emitter, span in zip(source_spans[::2], source_spans[1::2], strict=True):
            source = self.source(number, emitter)
            for at in range(start, start + span):
                if at not in unread:
                    by_task[tasks[at]].append(make_tuple(rows[at], source, roots[at] if roots else None))
            start += span
        return by_task

    def leave_out(
        self, error: ValueRefused, sender: str, task: int, row: tuple[object, ...], source: Source, tree: Tree | None
    ) -> None:
        """Fail a tuple with a value that cannot be decoded."""
        field = "" if error.field is None else f", field '{source.fields[error.field]}'"
        where = f"'{source.component}' emitted on stream '{source.stream}'{field}: "
        refused = ValueRefused(where + error.reason, error.fix)
        self.on_error(task, refused)
        if self.give_up is not None:
            self.give_up(task, make_tuple(row, source, tree), refused, sender)
        elif tree is not None:
            self.run_queue.fail_tuple(tree, (0, 0, f"{type(error).__name__}: {error.reason}"))

    def tree_of_run(self, runs: ReceivedRuns) -> Tree | None:
        """The tree of the run that was read last, which now holds its tuples. None if they are not tracked."""
        run = runs.reader
        others = runs.further_roots.get(int(run.number)) if runs.further_roots else None
        tree: Tree | None = None
        if run.root != 0:
            tree = self.tree_of(run.root)
            edge = runs.edge_ids.next()
            tree.edges ^= edge ^ run.report
            if isinstance(others, list):
                tree = runs.groups[int(run.number)] = self.group_of(tree, others, edge)
        elif isinstance(others, int):
            tree = runs.groups.get(others)
        if tree is not None:
            tree.count += i32(run.length)
        return tree

    def tree_of(self, root: i64) -> Tree:
        """The root's own tree, or a proxy. Reuses recent proxies, so that reports about the same root are combined."""
        # A tuple may have come back to the worker of its spout. Without a proxy, no report has to be sent.
        original = self.tracker.tree_tracked_here(root)
        if original is not None:
            return original
        # Roots are numbered consecutively, so recent ones have different places.
        place = root & PROXIES_MASK
        tree = self.proxies[place]
        # Another root may have replaced it in the table since.
        if tree.root != root or tree.failed:
            tree = Tree(root)
            tree.started = self.read_at
            self.proxies[place] = tree
        return tree

    def group_of(self, tree: Tree, others: list[int], edge: i64) -> Tree:
        """The tree of a tuple with several roots. Its edge counts for each of them."""
        trees = [tree]
        for root in others:
            other = self.tree_of(root)
            other.edges ^= edge
            trees.append(other)
        return TreeGroup(trees)

    def deliver(
        self,
        sender: str,
        credited: bool,
        rows: list[tuple[object, ...]],
        unread: dict[int, ValueRefused],
        targets: list[int],
        sources: list[Source],
        spans: list[int],
        runs: ReceivedRuns,
    ) -> None:
        """Put tuples into the inboxes of tasks in this worker, and forward those for tasks that have moved away."""
        task_credits: dict[int, ReceiveCredit] = self.sender_credits.setdefault(sender, {}) if credited else {}
        last_task = -1
        credit: ReceiveCredit | None = None
        runner: TaskRunner | None = None
        tree: Tree | None = None
        has_unread = len(unread) > 0
        position: i64 = 0
        run_end: i64 = 0
        for number in range(len(sources)):
            source = sources[number]
            end: i64 = position + spans[number]
            while position < end:
                # Without runs, nothing is tracked, as for rows that were emitted without a message id.
                if position == run_end and runs.reader.next():
                    tree = self.tree_of_run(runs)
                    run_end += runs.reader.length
                task = targets[position]
                row = rows[position]
                position += 1
                if has_unread and int(position - 1) in unread:
                    self.leave_out(unread[int(position - 1)], sender, task, row, source, tree)
                    if credited:
                        self.return_credit(sender, task)
                    continue
                # Consecutive tuples mostly go to one task, so look up its credit and runner only when the task changes.
                if task != last_task:
                    last_task = task
                    credit = task_credits.get(task)
                    if credit is None or not credit.used:
                        credit = self.open_credit(task_credits, sender, task, credited)
                    runner = credit.runner
                    if runner is not None and not runner.ready:
                        self.run_queue.mark_ready(runner)
                # The sender does not know yet that the task has moved.
                if runner is None:
                    self.forward(task, row, source, tree)
                    if credited:
                        self.return_credit(sender, task)
                # Cycles have no credit, because their tasks would wait for each other. So their inboxes have a limit.
                elif not credited and len(runner.inbox) >= CYCLE_MAX:
                    self.refuse_overrun(task, row, source, tree)
                else:
                    runner.inbox.append(make_tuple(row, source, tree))
                    assert credit is not None
                    # Count what has arrived, and not what was executed. `take_inbox` grants new credit.
                    credit.delivered += 1

    def refuse_overrun(self, task: int, row: tuple[object, ...], source: Source, tree: Tree | None) -> None:
        """Fail the roots of a tuple for which a task on a cycle has no room, and report the error."""
        error = cycle_is_full(source, task)
        self.refused += 1
        if self.give_up is not None:
            self.give_up(task, make_tuple(row, source, tree), error, "")
        elif tree is not None:
            self.run_queue.fail_tuple(tree, (0, 0, str(error)))
        self.on_error(source.task, error)

    def open_credit(
        self, task_credits: dict[int, ReceiveCredit], sender: str, task: int, credited: bool
    ) -> ReceiveCredit:
        """The credit of `sender` for `task`, ready for tuples. Its `runner` is None if the task is not in this worker.
        """
        runner = self.runners.get(task)
        credit = self.credit_of(task_credits, sender, task)
        credit.runner = runner
        if runner is not None:
            credit.used = True
            if credited:
                runner.used_credits.append(credit)
        return credit

    def credit_of(self, task_credits: dict[int, ReceiveCredit], sender: str, task: int) -> ReceiveCredit:
        """The credit of `sender` for `task`. Creates it if needed."""
        credit = task_credits.get(task)
        if credit is None:
            credit = ReceiveCredit(sender, task, self.credit_limit)
            task_credits[task] = credit
        return credit

    def forward(self, task: int, row: tuple[object, ...], source: Source, tree: Tree | None) -> None:
        """Forward a tuple to a task that has moved away. It waits here until its new worker has room."""
        target = self.targets.get(task)
        if target is None:
            self.refused += 1
            if tree is not None:
                self.run_queue.fail(tree)
            return
        # The new place holds the tree before we release it, so it cannot be complete in between.
        target.deliver(row, source, tree, True)
        if tree is not None:
            self.run_queue.release(tree)

    def refuse_batch(self, count: int, runs: bytes, further_roots: dict[int, list[int] | int]) -> None:
        """Refuse tuples from a task that has moved, and fail their roots at once."""
        self.refused += count
        for root in all_roots(runs, further_roots):
            self.tracker.fail_root(root)

    def return_credit(self, sender: str, task: int) -> None:
        """Grant `sender` another tuple, because one that it counted as sent takes no room here after all."""
        credit = self.credit_of(self.sender_credits.setdefault(sender, {}), sender, task)
        credit.delivered += 1
        credit.granted += 1
        # Grants are absolute numbers, so one message is enough for several tuples.
        if credit not in self.run_queue.grants:
            self.run_queue.grants.append(credit)

    def receive_acks(self, payload: bytes) -> None:
        try:
            columns: AckMessage = decode_acks(payload)
        except (msgspec.DecodeError, ValueError) as error:
            raise WireError(f"bad acks: {error}") from None
        self.apply_acks(columns)

    def apply_acks(self, columns: AckMessage) -> None:
        """Apply reports, fails, inits, verdicts and timeout resets, or forward them to the worker that needs them."""
        reports, fails, inits, verdicts, touches, failure_reasons = columns
        tracker = self.tracker
        # Record the reasons first, because the fails below pass them to the spouts.
        for root, why in failure_reasons.items():
            self.run_queue.record_reason(root, why)
        tracker.receive_inits(in_groups(inits, 3))
        tracker.receive_reports(reports)
        for root in fails:
            tracker.fail_root(root)
        tracker.receive_verdicts(in_groups(verdicts, 2))
        for root in touches:
            tracker.reset_root_timeout(root)

    def receive_credit(self, sender: str, payload: bytes, outbox: Outbox | None) -> None:
        """Apply grants from the worker behind `outbox`, for tasks that run there, or did and may come back."""
        try:
            pairs = in_groups(decode_credit(payload), 2)
        except (msgspec.DecodeError, ValueError) as error:
            raise WireError(f"bad credit: {error}") from None
        for position in range(0, len(pairs), 2):
            task, upto = pairs[position], pairs[position + 1]
            if upto == ASK:
                self.grant_promptly(sender, task)
                continue
            target = self.targets.get(task)
            if target is None or outbox is None:
                continue
            # A grant is only valid for the worker that sent it, and the task may have moved since.
            if target.outbox is outbox:
                target.grant_credit(upto)
            elif task in outbox.credit_of_departed:
                sent, granted = outbox.credit_of_departed[task]
                outbox.credit_of_departed[task] = (sent, max(granted, upto))

    def grant_promptly(self, sender: str, task: int) -> None:
        """From now on, tell `sender` of every tuple that `task` has taken."""
        self.credit_of(self.sender_credits.setdefault(sender, {}), sender, task).grant_step = 1
        runner = self.runners.get(task)
        if runner is not None and not runner.inbox:
            runner.grant_credit()

    def forget(self, sender: str) -> None:
        """Reset the credit of `sender`, where another process runs now."""
        self.sender_credits.pop(sender, None)
        self.run_queue.grants = [credit for credit in self.run_queue.grants if credit.sender != sender]
        for runner in self.runners.values():
            # The new process starts with full credit, so grants for the old one would give it too much.
            runner.used_credits = [credit for credit in runner.used_credits if credit.sender != sender]
