"""Topologies with state: rows are read, passed on, kept by key and written once; and what each checkpoint must hold.

Every tuple is (row, part, key): a bolt may make two parts of one. State is the very rows, so that a loss cannot hide
behind a double. Each manifest is judged when it is written, so every checkpoint is a test of a restore:

C1 rows below the saved positions = rows in state + rows noted as under way
C2 all workers of a generation begin from one checkpoint, and no slot enters one twice
C5 `ack` only for what a manifest covers, and once; `fail` never
C6 at a fast pace, all workers keep the files of the spare checkpoint, which shares none with the newest one
C7 a sink writes each row once, in order, and only what a manifest covers
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from random import Random
from typing import Any

from rainband.errors import StoreError
from rainband.nimbus.checkpointing.checkpoint_records import read_checkpoint
from rainband.records.checkpoints import Checkpoint
from rainband.records.manifests import Manifest
from rainband.records.placement import Assignment
from rainband.runtime.checkpoints.files import INPUTS, SINK, SPOUT, MemoryStateFiles
from rainband.runtime.checkpoints.parts import part_records
from rainband.runtime.checkpoints.run_folder import LISTED
from rainband.topology.batches import Batch
from rainband.topology.builder import TopologyBuilder
from rainband.topology.components import Bolt, ReliableSpout, Sink, StatefulBolt
from rainband.topology.context import TopologyContext
from rainband.topology.graph import Topology
from rainband.topology.state import State
from rainband.topology.tuples import Tuple
from simulation.options import DEFAULT_PENDING, Options
from simulation.oracle import Oracle
from simulation.topologies import KEYS, SPOUT_ROWS, Load, Trouble

FIELDS = ("row", "part", "key")
Row = tuple[int, int]
SYNC_S = 0.03
FAILS = 0.04


class Seen:
    """What components tell the oracle; `oracle` is put in by the simulation."""

    oracle: StateOracle

    def prepare(self, context: TopologyContext) -> None:
        self.raised: set[Row] = set()

    def stumble(self, tup: Tuple, share: int) -> None:
        """Raise at the end of the first call for some rows: nothing that the call did may stay."""
        row = (tup["row"], tup["part"])
        if sum(row) % share == 3 and row not in self.raised:
            self.raised.add(row)
            raise Trouble("once")


class Source(ReliableSpout):
    outputs = FIELDS
    rows_per_call = 2
    oracle: StateOracle

    def __init__(self, first: int, total: int, every_s: float) -> None:
        self.first = first
        self.total = total
        self.every_s = every_s

    def open(self, context: TopologyContext) -> None:
        tasks = len(context.tasks())
        self.rows = range(self.first + context.task_index, self.first + self.total, tasks)
        self.at = 0
        self.pace_s = self.every_s * tasks
        self.next_at = self.oracle.now()

    def next_tuple(self) -> None:
        now = self.oracle.now()
        if self.at == len(self.rows):
            self.finish()
        elif now >= self.next_at:
            self.next_at = max(self.next_at + self.pace_s, now - 5 * self.pace_s)
            for row in self.rows[self.at : self.at + self.rows_per_call]:
                self.emit((row, 0, row % KEYS), message_id=row)
                self.at += 1

    def reads_from(self) -> dict[str, str]:
        return {"system": "numbers"}

    def position(self) -> int:
        return self.at

    def seek(self, position: int) -> None:
        self.at = position

    def ack(self, message_id: Any) -> None:
        self.oracle.acks(message_id)

    def fail(self, message_id: Any) -> None:
        self.oracle.wrong("C5", f"row {message_id} fails, though its spout can seek")


class Through(Seen, Bolt):
    outputs = FIELDS

    def execute(self, tup: Tuple) -> None:
        self.emit(tup.values)
        self.stumble(tup, 11)


class Halves(Seen, Bolt):
    outputs = FIELDS

    def execute(self, tup: Tuple) -> None:
        for part in halves(tup["part"]):
            self.emit((tup["row"], part, tup["key"]))
        self.stumble(tup, 11)


class Slow(Seen, Bolt):
    """Has many calls under way."""

    outputs = FIELDS

    async def execute(self, tup: Tuple) -> None:
        await asyncio.sleep(0.01 * (1 + tup["row"] % 9))
        self.emit(tup.values)
        self.stumble(tup, 11)


class Keep(Seen, StatefulBolt):
    outputs = (*FIELDS, "count")
    rows: State[tuple[Row, ...]] = State(())

    def execute(self, tup: Tuple) -> None:
        self.rows = (*self.rows, (tup["row"], tup["part"]))
        self.emit((*tup.values, len(self.rows)))
        self.stumble(tup, 13)


class AsyncKeep(Keep):
    async def execute(self, tup: Tuple) -> None:
        await asyncio.sleep(0.02 * (tup["row"] % 7))
        super().execute(tup)
        await asyncio.sleep(0.02 * (tup["row"] % 3))


class Store(Sink):
    oracle: StateOracle

    def writes_to(self) -> Sequence[str]:
        return ("oracle",)

    def has_cheap_commits(self) -> bool:
        return True

    def write(self, tups: Sequence[Tuple], batch: str) -> None:
        self.oracle.writes(batch, [tup.values for tup in tups])


def halves(part: int) -> tuple[int, int]:
    return 2 * part + 1, 2 * part + 2


class StatefulLoad(Load):
    """A source, some bolts, a bolt with state, a sink. `steps` are the bolts between, with their names."""

    source_class = Source
    more_config: dict[str, object] = {}

    def draw_config(self) -> dict[str, object]:
        options, rng = self.options, self.rng
        config: dict[str, object] = {
            "topology.workers": options.workers,
            "topology.executor.receive.buffer.size": options.credit,
            "topology.executor.receive.buffer.bytes": options.credit_bytes,
            "topology.max.spout.pending": options.pending,
            "topology.spout.wait.ms": options.wait_ms,
            "topology.spout.ack": "processed" if options.acks_processed else "saved",
            "topology.checkpoint.interval.secs": rng.choice((0.1, 0.3, 1.0)),
        }
        if options.spares:
            config["topology.spare.workers"] = "planned"
        if options.autoscales:
            config |= {"topology.autoscale.workers.max": options.workers, "topology.autoscale.window.secs": 4}
        if options.pending_max == DEFAULT_PENDING:
            del config["topology.max.spout.pending"]
        # Without `copies`, hosts read each other's files. Half of the topologies do not know that, and wait for them.
        if options.paced:
            del config["topology.checkpoint.interval.secs"]
            if options.seed % 8 == 5:
                config["topology.state.url"] = "/mnt/hosts"
        elif options.seed % 2 == 0:
            config["topology.state.url"] = "memory://hosts"
        if options.copies:
            config.pop("topology.state.url", None)
        if options.on_disk:
            # Keys hold all their rows. Once each is larger than the budget, every few calls wait for a checkpoint.
            config["topology.state.memory.mb"] = options.times
        return config | self.more_config

    def _build(self, number: int) -> Topology:
        options, rng = self.options, self.rng
        builder = TopologyBuilder(self.name, self.draw_config())
        total = max(1, options.roots // options.topologies)
        first = number * 10 * SPOUT_ROWS
        self.made["source"] = source = self.source_class(first, total, 1.0 / options.rate)
        self.rows["source"] = range(first, first + total)
        builder.set_spout("source", source, rng.choice((1, 1, 2, 3)))
        before = "source"
        self.steps = self.draw_steps()
        bolts = {**self.steps, "keep": self.keeper(), "store": self.sink()}
        for name, bolt in bolts.items():
            ticks = {"topology.tick.tuple.freq.secs": bolt.tick_s} if hasattr(bolt, "tick_s") else None
            declarer = builder.set_bolt(name, bolt, rng.choice((1, 2, 3)), config=ticks)
            if name in self.steps and rng.random() < 0.5:
                declarer.shuffle_grouping(before)
            else:
                declarer.fields_grouping(before, ["key"])
            self.add_inputs(builder, name, declarer)
            self.made[name] = bolt
            self.inputs[name] = []  # what the laws of delivery would ask for
            before = name
        self.add_more(builder)
        return builder.create_topology()

    def draw_steps(self) -> dict[str, Bolt]:
        kinds: tuple[type[Bolt], ...] = (Through, Halves, Slow)
        return {f"b{index}": self.rng.choice(kinds)() for index in range(self.rng.choice((0, 1, 1, 2)))}

    def keeper(self) -> Keep:
        return AsyncKeep() if self.options.awaits else Keep()

    def sink(self) -> Store:
        return Store()

    def add_inputs(self, builder: TopologyBuilder, name: str, declarer: Any) -> None:
        """A subclass may subscribe a bolt to further spouts."""

    def add_more(self, builder: TopologyBuilder) -> None:
        """A subclass may add bolts that no row has to pass."""

    def reaching_state(self, component: str, row: int, part: int) -> Iterator[Row]:
        """What comes to the state of a tuple that is on its way to `component`."""
        names = [*self.steps, "keep"]
        parts = [part]
        for name in names[names.index(component) :]:
            if isinstance(self.made[name], Halves):
                parts = [half for part in parts for half in halves(part)]
        for part in parts:
            yield row, part


class StateOracle(Oracle):
    """The truth about one topology with state."""

    load: StatefulLoad

    def __init__(
        self, load: StatefulLoad, options: Options, note: Callable[[str], None], violations: list[str],
        now: Callable[[], float],
    ) -> None:  # fmt: skip
        Oracle.__init__(self, load, options, note, violations)
        self.now = now
        self.files: dict[str, bytes] = {}
        self.generations: dict[int, int] = {}
        self.entered: set[tuple[str, int]] = set()
        self.covered: set[int] = set()
        self.committed: Counter[Row] = Counter()
        self.stored: Counter[Row] = Counter()
        self.batches: dict[str, list[Any]] = {}
        self.counts: dict[int, int] = {}
        self.judged = 0
        self.expects_manifests = False
        self.manifests: dict[tuple[int, int], Manifest] = {}  # at the state URL, by run and epoch
        self.folders = [self.files]  # of all runs of its lineage
        self.last: Checkpoint | None = None

    @property
    def restores(self) -> int:
        """How many generations have begun from a checkpoint."""
        return sum(number > 0 for number in self.generations.values())

    def continue_from(self, before: StateOracle) -> None:
        """Both write to one store, and the old workers may live on for a while."""
        self.stored, self.batches, self.counts, self.acked = before.stored, before.batches, before.counts, before.acked
        self.covered, self.committed = before.covered, before.committed
        self.manifests, self.folders = before.manifests, [*before.folders, self.files]

    def enters(self, address: str, assignment: Assignment) -> None:
        """C2: a worker begins in a generation."""
        number = assignment.checkpoint.number if assignment.checkpoint is not None else 0
        self.note(f"{address} enters generation {assignment.generation} from checkpoint {number}")
        if self.generations.setdefault(assignment.generation, number) != number:
            known = self.generations[assignment.generation]
            self.wrong("C2", f"generation {assignment.generation} begins from checkpoint {known} and from {number}")
        if (address, assignment.generation) in self.entered:
            self.wrong("C2", f"{address} enters generation {assignment.generation} twice")
        self.entered.add((address, assignment.generation))

    def judge(self, checkpoint: Checkpoint) -> None:
        """C1: a manifest was written."""
        self.judged += 1
        if self.load.options.paced:
            self._judge_spare(checkpoint)
        positions: dict[int, int] = {}
        state: dict[tuple[int, Any], tuple[Row, ...]] = {}
        to_state: Counter[Row] = Counter()
        to_store: Counter[Row] = Counter()
        batches: Counter[Row] = Counter()
        for part in checkpoint.parts:
            for name in part.files:
                if name not in self.files:
                    self.wrong("C1", f"checkpoint {checkpoint.number} names {name}, which is not there")
                    return
            for task, table, rows in part_records(part, self.files.__getitem__):
                if table == "rows":
                    state.update({(task, row[0]): row[1] if len(row) > 1 else () for row in rows})
                elif table == SPOUT:
                    positions[task] = rows[0][0]
                elif table == INPUTS and self.component_of[task] == "store":
                    to_store.update((values[0], values[1]) for _, _, values in rows)
                elif table == INPUTS and self.component_of[task] in self.load.made:
                    for _, _, values in rows:
                        to_state.update(self.load.reaching_state(self.component_of[task], values[0], values[1]))
                elif table == SINK:
                    batches.update((values[0], values[1]) for _, _, found in rows for _, _, values in found)
        tasks = self.load.tasks["source"]
        read = {
            row
            for task in tasks
            for row in self.load.rows["source"][task - tasks.start :: len(tasks)][: positions.get(task, 0)]
        }
        first = next(iter([*self.load.steps, "keep"]))
        wanted = Counter(pair for row in read for pair in self.load.reaching_state(first, row, 0))
        kept = Counter(row for rows in state.values() for row in rows)
        what = f"checkpoint {checkpoint.number}"
        self._compare(f"{what}: in state and under way", kept + to_state, wanted)
        self.judge_store(what, to_store + (batches | self.stored), kept)
        self.covered = read
        self.committed = kept
        self.executions += kept.total()
        self.note(f"checkpoint {checkpoint.number}: {len(read)} rows, {to_state.total()} under way")

    def _judge_spare(self, checkpoint: Checkpoint) -> None:
        """C6. The spare must have lasted until now. With state on disk, the database is the second copy."""
        last, self.last = self.last, checkpoint
        if last is None or last.generation != checkpoint.generation or any(part.disk for part in last.parts):
            return
        spare = last.before
        # After a deploy the spare is a savepoint. Nimbus has its files, and its generation is that of another run.
        if spare is not None and not spare.blobs and spare.generation == last.generation:
            if shared := spare.files & last.files:
                self.wrong("C6", f"checkpoint {last.number} shares {min(shared)} with its spare {spare.number}")
            if gone := spare.files - self.files.keys():
                self.wrong("C6", f"{min(gone)} of the spare {spare.number} of checkpoint {last.number} is gone")

    def judge_store(self, what: str, found: Counter[Row], kept: Counter[Row]) -> None:
        self._compare(f"{what}: stored and on the way there", found, kept)

    def _compare(self, what: str, found: Counter[Row], wanted: Counter[Row]) -> None:
        if found != wanted:
            lost, doubled = sorted(wanted - found), sorted(found - wanted)
            self.wrong("C1", f"{what}: {len(lost)} rows lost {lost[:5]}, {len(doubled)} too many {doubled[:5]}")

    def acks(self, row: int) -> None:
        """C5."""
        if row in self.acked:
            self.wrong("C5", f"row {row} is acked twice")
        if row not in self.covered:
            self.wrong("C5", f"row {row} is acked, and no manifest covers it")
        self.acked.add(row)

    def writes(self, batch: str, tuples: list[Any]) -> None:
        """C7: a sink writes; the second time it changes nothing."""
        if batch in self.batches:
            if self.batches[batch] != tuples:
                self.wrong("C7", f"{batch} is written again with other rows")
            return
        self.batches[batch] = tuples
        self._check_manifest(batch)
        for row, part, key, count in tuples:
            if self.stored[row, part]:
                self.wrong("C7", f"row {row}, part {part}, is written twice")
            if not self.committed[row, part]:
                self.wrong("C7", f"row {row}, part {part}, is written before a manifest covers it")
            if count != self.counts.get(key, 0) + 1:
                self.wrong("C7", f"key {key}: {count} is written after {self.counts.get(key, 0)}")
            self.counts[key] = count
            self.stored[row, part] += 1

    def _check_manifest(self, batch: str) -> None:
        """C8: the newest manifest at the state URL has each written batch, or a mark says that it is outdated."""
        if not self.expects_manifests:
            return
        marks = [one for files in self.folders for one in map(LISTED.fullmatch, files) if one]
        last_gap = max([(int(one[3]), int(one[4])) for one in marks], default=None)
        if self.manifests:
            newest = self.manifests[max(self.manifests)]
            is_outdated = last_gap is not None and last_gap > (newest.lineage.run, newest.gap)
            is_safe = is_outdated or newest.checkpoint.number >= Batch(batch).number
        else:
            is_safe = last_gap is not None
        if not is_safe:
            self.wrong("C8", f"{batch} is written, and a restore would take a manifest from before it for the newest")

    def unfinished(self) -> list[int]:
        """Rows that are not stored with all their parts."""
        first = next(iter([*self.load.steps, "keep"]))
        return [
            row
            for row in self.load.all_rows()
            if not all(self.stored[pair] for pair in self.load.reaching_state(first, row, 0))
        ]

    def check_end(self) -> None:
        """Whatever was to be checked was checked when it happened."""


class SimStateFiles(MemoryStateFiles):
    """Files of all hosts of a topology, as at `topology.state.url`.

    A write takes a while, dies with its process, and fails now and then.
    """

    def __init__(
        self, files: dict[str, bytes], later: Callable[..., None], alive: Callable[[], bool], seed: int
    ) -> None:
        self.files = files
        self.mark = ""
        self.later = later
        self.alive = alive
        self.rng = Random(f"state {seed}")
        self.failed: set[str] = set()
        self.own: set[str] = set()
        self.is_full: Callable[[], bool] = lambda: False

    def write(self, name: str, data: bytes) -> None:
        self.failed.discard(name)
        if self.rng.random() < FAILS or self.is_full():
            self.failed.add(name)
            return
        self.later(SYNC_S * self.rng.random() ** 3, self._put, name, data)

    def written(self, name: str) -> bool:
        if name in self.failed:
            raise StoreError("Trouble: the disk is full")
        return name in self.files

    def _put(self, name: str, data: bytes) -> None:
        if self.alive():
            self.files[name] = data
            self.own.add(name)

    def lose(self) -> None:
        """The disk of this worker is gone."""
        for name in self.own:
            self.files.pop(name, None)


def checkpoints_written(before: dict[str, bytes], after: dict[str, bytes]) -> Iterator[tuple[str, Checkpoint]]:
    """The manifests that one write to the store has added, by topology id."""
    for key, data in after.items():
        if key.startswith("checkpoint/") and before.get(key) != data:
            topology_id = key.removeprefix("checkpoint/")
            yield topology_id, read_checkpoint(after, topology_id)
