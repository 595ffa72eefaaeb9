"""Encodes the outboxes into messages for the links. `wire` describes the messages."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import TYPE_CHECKING, Final

import msgspec
from mypy_extensions import i32, i64

from rainband.acker.tree import Tree, TreeGroup
from rainband.errors import ValueRefused
from rainband.messaging.codec.pieces import bytes_header, end_of_longest
from rainband.messaging.codec.values import encode_large_rows, encode_rows
from rainband.messaging.links.frames import ACKS, CREDIT, DATA, Buffer
from rainband.messaging.links.link import MESSAGE_BYTES_MAX, Link
from rainband.worker.flow.edge_ids import EdgeIdGenerator
from rainband.worker.flow.outbox import BATCH_BYTES, Outbox, TupleBatch
from rainband.worker.flow.read_times import ReadStamps, read_at
from rainband.worker.flow.run_queue import RunQueue
from rainband.worker.flow.wire import ALIGNMENT, PADDING, READ_STAMP, IdBuffer, UnconfirmedAcks

if TYPE_CHECKING:
    from rainband.worker.trees.tracker import TreeTracker

VALUE_FRAMING_BYTES: Final = 8  # what encode_rows puts around one long str or bytes
TUPLE_BYTES_MAX: Final = MESSAGE_BYTES_MAX - (1 << 20)
OnRefused = Callable[[TupleBatch, int, ValueRefused], None]
encode: Final = msgspec.msgpack.Encoder().encode


def pack_tasks(tasks: list[int]) -> object:
    first = tasks[0]
    return first if tasks.count(first) == len(tasks) else tasks


class Outbound:
    """Encodes the outboxes into messages for the links."""

    def __init__(
        self, tracker: TreeTracker, pickle_types: frozenset[str], bytes_max: int, on_refused: OnRefused
    ) -> None:
        self.tracker = tracker
        self.pickle_types = pickle_types
        self.bytes_max = bytes_max
        self.on_refused = on_refused
        self.sent: i64 = 0
        self.stamps: ReadStamps | None = None  # only in a stateful topology

    def send_tuples(self, outbox: Outbox, link: Link) -> None:
        """Move the tuples in `outbox` into `link`, and release their trees, which may complete them."""
        for batch in outbox.take_batches():
            self.sent += len(batch.targets)
            if batch.is_plain:
                pieces: list[Buffer] = [] if batch.template is None else [encode_rows([batch.template.as_row()])]
                self.send_message(batch, 0, len(batch.targets), pieces, link)
            else:
                self.send_range(batch, 0, len(batch.rows), link)

    def send_reports(self, outbox: Outbox, link: Link) -> None:
        """Move notes, credit grants and all reports about trees into `link`."""
        if outbox.notes:
            for kind, message in outbox.notes:
                link.send(kind, message, None)
            outbox.notes = []
        if outbox.grants:
            link.send(CREDIT, encode(outbox.grants), None)
            outbox.grants = []
        if not (outbox.reports.size or outbox.fails or outbox.inits or outbox.verdicts or outbox.timeout_resets):
            return
        run_queue = self.tracker.run_queue
        failure_reasons = (
            run_queue.take_failure_reasons([*outbox.fails, *outbox.verdicts[::2]]) if run_queue.failure_reasons else {}
        )
        reports = outbox.reports.take()
        columns = (reports, outbox.fails, outbox.inits, outbox.verdicts, outbox.timeout_resets, failure_reasons)
        # The link also keeps the columns. If the peer leaves the topology without a receipt, they are applied again.
        link.send(ACKS, encode(columns), UnconfirmedAcks(columns))
        outbox.fails = []
        outbox.inits = []
        outbox.verdicts = []
        outbox.timeout_resets = []

    def send_range(self, batch: TupleBatch, start: int, end: int, link: Link) -> None:
        """Encode and send the rows between two positions of a batch that is not plain."""
        rows = batch.rows if end - start == len(batch.rows) else batch.rows[start:end]
        # Encode first. If a value is refused, the batch is split, and no tree may have been changed by then.
        try:
            if batch.bytes >= BATCH_BYTES:
                pieces = encode_large_rows(rows, self.pickle_types)
            else:
                pieces = [encode_rows(rows, self.pickle_types)]
            size = sum([len(piece) for piece in pieces])
            if size > self.bytes_max:
                self.check_size(rows, size)
        except ValueRefused as error:
            self.split_refused(batch, start, end, link, error)
            return
        self.send_message(batch, start, end, pieces, link)

    def send_message(self, batch: TupleBatch, start: int, end: int, pieces: list[Buffer], link: Link) -> None:
        """Send the tuples between two positions, and release their trees. `pieces` go into `other rows`."""
        columns = TreeColumns()
        if batch.tracked:
            first = batch.anchors[start]
            if self.stamps is not None and first is not None and (at := read_at(first)) != inf:
                columns.further_roots[READ_STAMP] = self.stamps.stamp_of(at)
            columns.add(batch.anchors, start, end, self.tracker.run_queue)
        runs = columns.runs.take()
        parts = [
            batch.stream_number,
            batch.credited,
            pack_tasks(batch.targets if end - start == len(batch.targets) else batch.targets[start:end]),
            source_spans(batch, start, end),
            runs,
            columns.edge_state,
            columns.further_roots,
            batch.packed[: batch.packed_size],
            None,
        ]
        # The rows take the place of that None, without being copied into the message.
        rows_header = bytes_header(sum([len(piece) for piece in pieces]))
        head = encode(parts)[:-1] + rows_header
        if len(pieces) > 1:
            # An array that ends at an aligned position starts at one too, so its receiver need not copy it.
            array_end = end_of_longest(pieces)
            while (len(head) + array_end) % ALIGNMENT:
                columns.further_roots[READ_STAMP - 1 - len(columns.further_roots)] = PADDING
                head = encode(parts)[:-1] + rows_header
        # The link keeps the roots until the message is confirmed, for `roots_of`.
        link.send_pieces(DATA, [head, *pieces], (runs, columns.further_roots) if runs else None)

    def check_size(self, rows: list[tuple[object, ...]], size: int) -> None:
        """Raises ValueRefused for a value that is too large, or to split several rows that are too large together."""
        if len(rows) > 1:
            raise ValueRefused("too much for one message")
        for index, value in enumerate(rows[0]):
            length = len(encode_rows([(value,)], self.pickle_types)) - VALUE_FRAMING_BYTES
            if length > self.bytes_max:
                raise ValueRefused(
                    f"a value of {length} bytes exceeds topology.max.value.bytes = {self.bytes_max}",
                    "Send it in pieces, or raise the limit",
                    index,
                )
        if size > TUPLE_BYTES_MAX:
            raise ValueRefused(f"a tuple of {size} bytes exceeds {TUPLE_BYTES_MAX}", "Send it in pieces")

    def split_refused(self, batch: TupleBatch, start: int, end: int, link: Link, error: ValueRefused) -> None:
        """Halve a batch with a value that cannot be sent until its tuple is alone. Send the rest."""
        if end - start == 1:
            self.on_refused(batch, start, error)
            return
        middle = (start + end) // 2
        self.send_range(batch, start, middle, link)
        self.send_range(batch, middle, end, link)


class TreeColumns:
    """The columns that identify the trees of a batch, with one row per run of tuples of the same tree."""

    def __init__(self) -> None:
        self.runs = IdBuffer()
        self.count: i64 = 0
        self.edge_state = 0
        self.further_roots: dict[int, list[int] | int] = {}
        self.first_runs: dict[Tree, int] = {}  # of the groups with further roots

    def add(self, anchors: list[Tree | None], start: i64, end: i64, run_queue: RunQueue) -> None:
        """Add an edge for each run of tuples between the positions `start` and `end`, and release their anchors."""
        ids = run_queue.edge_ids
        # The receiver generates the same ids from this state, so they need not be sent.
        self.edge_state = int(ids.state)
        while start < end:
            first = start
            anchor = anchors[start]
            start += 1
            # Consecutive tuples of one tree share an edge, because they arrive together or not at all.
            while start < end and anchors[start] is anchor:
                start += 1
            length = start - first
            root: i64 = 0
            report: i64 = 0
            if anchor is not None:
                root = self.add_edge(anchor, ids)
                # The tuples have left this worker, so they no longer hold the tree here.
                anchor.count -= i32(length)
                if anchor.count == 0:
                    report = self.leave_tree(anchor, run_queue)
            self.runs.add_run(root, length, report)
            self.count += 1

    def add_edge(self, anchor: Tree, ids: EdgeIdGenerator) -> i64:
        """Count the edge of the next run for each of its trees. Returns the first root, or 0 if it needs no edge."""
        if not isinstance(anchor, TreeGroup):
            anchor.edges ^= ids.next()
            return anchor.root
        run = int(self.count)
        # A group may have thousands of roots, and its tuples may alternate with those of another.
        if anchor in self.first_runs:
            self.further_roots[run] = self.first_runs[anchor]
            return 0
        edge = ids.next()
        leaves = anchor.leaves()
        for leaf in leaves:
            leaf.edges ^= edge
        if len(leaves) > 1:
            self.further_roots[run] = [int(leaf.root) for leaf in leaves[1:]]
            self.first_runs[anchor] = run
        return leaves[0].root

    def leave_tree(self, tree: Tree, run_queue: RunQueue) -> i64:
        """The last tuples of `tree` leave. Returns the report that they carry, which saves an ack, or 0."""
        if tree.own or tree.failed or isinstance(tree, TreeGroup):
            run_queue.empty_trees.append(tree)
            return 0
        report = tree.edges
        tree.edges = 0
        return report


def source_spans(batch: TupleBatch, start: int, end: int) -> list[int]:
    """The emitting tasks between two positions, as [task, number of tuples, task, ...]."""
    found: list[int] = []
    for number, task in enumerate(batch.sources):
        first = max(start, batch.starts[number])
        last = min(end, batch.starts[number + 1] if number + 1 < len(batch.starts) else len(batch.targets))
        if first < last:
            found.append(task)
            found.append(last - first)
    return found
