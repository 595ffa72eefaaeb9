"""Topologies whose source forgets the rows that its spout confirms. These laws replace C1, C5 and C7:

F1 an offset, or a late ack, passes only finished rows: each of their tuples is written, or a manifest has it in state
   or as a dead letter
F2 in the end, each row is finished and forgotten
F3 a job on offsets writes a row once, however far its commits lag behind
F4 a kill without a wait ends when all forgotten rows are finished, or when none has moved for the message timeout
F5 a kill that leaves forgotten rows unfinished keeps its checkpoint as their only copy

`Options.forgets` is OFFSETS for a source like Kafka, ACKS for one like RabbitMQ, to which F1 does not apply, or
LATE_ACKS for the same in a run whose checkpoints end with it. The `Broker` outlives the topologies that read it, so one
that is submitted after a kill continues at the commits.

Rows stay unfinished for several checkpoints in each place where they can: in calls, retries, batches and sinks.
"""

import asyncio
import pickle
from collections import Counter
from math import inf

from rainband import Bolt, FailTuple, TopologyBuilder, Wakeup
from rainband.runtime.checkpoints.files import LETTERS
from rainband.runtime.checkpoints.parts import part_records
from rainband.sources import Reader, SourceSpout
from rainband.sources.built_in import BuiltInSource
from rainband.topology.traits.source_traits import SourceTraits
from rainband.worker.letters.kept import decode_letter
from simulation import stateful
from simulation.holding import Batcher
from simulation.stateful import FIELDS, AsyncKeep, Halves, Keep, Slow, StatefulLoad, StateOracle, Store, Through, halves
from simulation.topologies import KEYS, SPOUT_ROWS

OFFSETS, ACKS, LATE_ACKS = "offsets", "acks", "late acks"
PARTITIONS = 3
TIMEOUT_S = 8.0
HEARD_S = 2.5  # Nimbus learns from heartbeats that rows have moved
DETOUR_PART = 100


class Broker:
    """Has `rows`, which arrive one by one.

    `finished` has (component, row, part) for each tuple that has ended there for good. `unsaved` has the same for those
    that were refused or taken into state, whether or not a manifest shows it.
    """

    def __init__(self, rows, rate):
        self.rows = rows
        self.rate = rate
        self.began_at = inf
        self.commits = Counter()  # by partition
        self.finished = set()
        self.unsaved = set()
        self.dropped = set()  # the rows on which a kill has given up
        self.down_until = {}  # by component and row

    def list_arrived(self, partition, now):
        self.began_at = min(self.began_at, now)
        return self.rows[: int((now - self.began_at) * self.rate)][partition::PARTITIONS]

    def list_forgotten(self):
        return [row for partition, end in self.commits.items() for row in self.rows[partition::PARTITIONS][:end]]

    def is_garbage(self, row):
        """A good record follows each bad one, or else the spout would hold its position."""
        return row % 31 == 17 and row + PARTITIONS in self.rows


class Topic(BuiltInSource):
    def __init__(self, replays, ends):
        self.replays = replays
        self.ends = ends

    def _describe_source(self):
        return SourceTraits(confirms_rows=True)

    def partitions(self):
        return map(str, range(PARTITIONS))

    def open(self, partition, position):
        return TopicReader(self.oracle, int(partition), position, self.ends)


class TopicReader(Reader):
    def __init__(self, oracle, partition, position, ends):
        self.oracle = oracle
        self.broker = oracle.load.broker
        self.partition = partition
        self.position = self.broker.commits[partition] if position is None else position
        self.end = len(self.broker.rows[partition::PARTITIONS]) if ends else inf

    def read(self, limit):
        arrived = self.broker.list_arrived(self.partition, self.oracle.now())
        rows = arrived[self.position : self.position + min(limit, 4)]
        self.position += len(rows)
        self.ended = self.position == self.end
        return [(row,) if self.broker.is_garbage(row) else (row, 0, row % KEYS) for row in rows]

    def wakeup(self):
        return None if self.broker.rows[self.partition :: PARTITIONS][self.position :] else Wakeup()

    def commit(self, position):
        self.oracle.commits(self.partition, position)


class TopicSpout(SourceSpout):
    def open(self, context):
        self.make_source().oracle = self.oracle
        super().open(context)


class Named:
    def prepare(self, context):
        self.name = context.component


class Lingering(Bolt):
    """Some calls outlast several checkpoints, while later rows pass them."""

    outputs = FIELDS

    async def execute(self, tup):
        await asyncio.sleep(self.oracle.load.stall_s if tup["row"] % 37 == 11 else 0.0)
        self.emit(tup.values)


class Retrying(Bolt):
    outputs = FIELDS
    max_retries = 1000
    retry_delay_max_s = 0.5

    def execute(self, tup):
        if tup["row"] % 43 == 20:
            self.oracle.raise_if_down("retrying", tup["row"])
        self.emit(tup.values)


class Rejecting(Named, Bolt):
    outputs = FIELDS
    max_retries = 2
    retry_delay_s = 0.4
    waits_for_outages = False

    def execute(self, tup):
        if tup["row"] % 23 == 5:
            self.oracle.note_unsaved(self.name, [tup])
            raise FailTuple("Trouble: a bad row")
        self.emit(tup.values)


class Batching(Bolt):
    outputs = FIELDS
    config = {"topology.batch.size": 16, "topology.batch.timeout.ms": 1500}

    def execute_batch(self, tups):
        for tup in tups:
            self.emit(tup.values)


class Crawling(Bolt):
    """Slower than the source, so that an ending finds a backlog that outlasts the message timeout."""

    outputs = FIELDS
    max_in_flight = 1

    async def execute(self, tup):
        await asyncio.sleep(0.2)
        self.emit(tup.values)
        self.oracle.note_move()


class Detour(Bolt):
    """A second way from the source to the sink."""

    outputs = FIELDS

    async def execute(self, tup):
        await asyncio.sleep(0.3 * (tup["row"] % 5))
        self.emit((tup["row"], DETOUR_PART, tup["key"]))


class Tally(AsyncKeep):
    """Nothing follows it."""

    async def execute(self, tup):
        await super().execute(tup)
        self.oracle.note_unsaved("tally", [tup])


class Ledger(Named, Store):
    """Is down for a while when it first sees certain rows, and refuses others for good."""

    allows_at_least_once = True
    retry_delay_max_s = 0.5

    def write(self, tups, batch):
        for tup in tups:
            if tup["row"] % 53 == 30:
                self.oracle.raise_if_down(self.name, tup["row"])
        if refused := [tup for tup in tups if tup["row"] % 29 == 7]:
            self.oracle.note_unsaved(self.name, refused)
            raise FailTuple("Trouble: a bad row", tups=refused)
        self.oracle.writes(batch, [(self.name, tup["row"], tup["part"]) for tup in tups])


class ForgettingLoad(StatefulLoad):
    """A chain of steps into a sink. Some also have a detour, a second sink, state at a dead end, or a second spout."""

    def _build(self, number):
        options, rng = self.options, self.rng
        first = number * 10 * SPOUT_ROWS
        self.rows["source"] = range(first, first + options.roots)
        self.broker = Broker(self.rows["source"], options.rate)
        self.stall_s = rng.choice((1.0, 2.5, 4.0))
        self.writes_early = rng.random() < 0.3
        self.consumers = {}
        delivery = "at-least-once" if self.writes_early else "exactly-once"
        config = self.draw_config() | {"topology.message.timeout.secs": TIMEOUT_S, "topology.sink.delivery": delivery}
        del config["topology.spout.ack"]  # any explicit value turns late acks off
        builder = TopologyBuilder(self.name, config)
        replays = options.forgets == OFFSETS
        self.made["source"] = TopicSpout(Topic(replays, ends=replays and rng.random() < 0.3), outputs=FIELDS)
        builder.set_spout("source", self.made["source"], rng.choice((1, 1, 2, 3)))
        chain = ["source"]
        for name, bolt in self.draw_steps().items():
            self.add_bolt(builder, name, bolt, chain[-1:])
            chain.append(name)
        senders = chain[-1:]
        if rng.random() < 0.3:
            self.add_bolt(builder, "detour", Detour(), ["source"])
            senders.append("detour")
        if rng.random() < 0.3:
            self.rows["own"] = range(first + SPOUT_ROWS, first + SPOUT_ROWS + options.roots // 4)
            self.made["own"] = stateful.Source(self.rows["own"].start, len(self.rows["own"]), 8 / options.rate)
            builder.set_spout("own", self.made["own"])
            senders.append("own")
        self.add_bolt(builder, "store", Ledger(), senders)
        if rng.random() < 0.3:
            self.add_bolt(builder, "audit", Ledger(), [rng.choice(chain)])
        if rng.random() < 0.3:
            self.add_bolt(builder, "tally", Tally(), [rng.choice(chain[:-1] or chain)])
        topology = builder.create_topology()
        return topology._as_transient() if options.forgets == LATE_ACKS else topology

    def draw_steps(self):
        kinds = [Through, Halves, Slow, Lingering, Lingering, Retrying, Rejecting]
        if self.options.forgets != LATE_ACKS:  # to which the rows that these hold are finished
            kinds += [Batching, Batcher]
        steps = [self.rng.choice(kinds)() for _ in range(self.rng.choice((0, 1, 2, 2, 3)))]
        if "finish_topology" in self.options.faults:
            steps.insert(0, Crawling())
        if self.rng.random() < 0.5:
            steps.append(self.rng.choice((Keep, AsyncKeep))())
        return {f"b{index}": step for index, step in enumerate(steps)}

    def add_bolt(self, builder, name, bolt, senders):
        config = {"topology.tick.tuple.freq.secs": bolt.tick_s} if hasattr(bolt, "tick_s") else None
        tasks = 1 if isinstance(bolt, Crawling) else self.rng.choice((1, 2, 3))
        declarer = builder.set_bolt(name, bolt, tasks, config=getattr(bolt, "config", config))
        for sender in senders:
            if isinstance(bolt, Keep | Ledger) or self.rng.random() < 0.5:
                declarer.fields_grouping(sender, ["key"])
            else:
                declarer.shuffle_grouping(sender)
            self.consumers.setdefault(sender, []).append(name)
        self.made[name] = bolt
        self.inputs[name] = []

    def has_ended(self, component, row, part, ends):
        """Whether a tuple for `component` is among the `ends`, or else all that comes of it."""
        if (component, row, part) in ends:
            return True
        parts = [part]
        if isinstance(self.made[component], Halves):
            parts = halves(part)
        elif isinstance(self.made[component], Detour):
            parts = [DETOUR_PART]
        consumers = self.consumers.get(component, [])
        return bool(consumers) and all(self.has_ended(name, row, part, ends) for name in consumers for part in parts)


class ForgettingOracle(StateOracle):
    def __init__(self, *parts):
        super().__init__(*parts)
        self.broker = self.load.broker
        self.moved_at = self.now()
        self.forgotten = set()  # at the request of this topology

    def note_move(self):
        self.moved_at = self.now()

    def note_unsaved(self, component, tups):
        self.broker.unsaved.update((component, tup["row"], tup["part"]) for tup in tups)

    def raise_if_down(self, component, row):
        if self.now() < self.broker.down_until.setdefault((component, row), self.now() + self.load.stall_s):
            raise ConnectionError("Trouble: the server is down")

    def judge(self, checkpoint):
        self.judged += 1
        for part in checkpoint.parts:
            for task, table, records in part_records(part, self.files.__getitem__):
                component = self.component_of[task]
                if table == LETTERS:
                    for _, data in records:
                        values = pickle.loads(decode_letter(data).content)[0]
                        row, part = (values[0][0], 0) if component == "source" else values[:2]
                        self.broker.finished.add((component, row, part))
                elif table == "rows" and component == "tally":
                    self.broker.finished.update((component, *pair) for record in records for pair in record[1])

    def writes(self, batch, tuples):
        if batch in self.batches:
            return
        self.batches[batch] = tuples
        self.note_move()
        self.broker.finished.update(tuples)
        self.stored.update(tuples)
        twice = [each for each in tuples if self.stored[each] > 1]
        if twice and self.options.forgets == OFFSETS and not self.load.writes_early:
            self.wrong("F3", f"{batch} repeats {twice[:5]}")

    def commits(self, partition, position):
        self.note(f"partition {partition} is committed at {position}")
        self.forgotten.update(self.broker.rows[partition::PARTITIONS][self.broker.commits[partition] : position])
        self.broker.commits[partition] = max(position, self.broker.commits[partition])
        if self.options.forgets != ACKS:
            self.check_finished(self.broker.rows[partition::PARTITIONS][:position])

    def acks(self, row):
        """Of the second spout, which can seek."""
        if self.options.forgets == LATE_ACKS:
            self.check_finished([row])

    def check_finished(self, rows):
        """F1."""
        if unfinished := self.find_unfinished(rows, self.broker.finished):
            self.wrong("F1", f"the source forgets {len(unfinished)} unfinished rows: {unfinished[:5]}")

    def check_kill(self):
        """F4: a kill without a wait has removed the topology."""
        broker = self.broker
        rows = self.find_unfinished(set(broker.list_forgotten()) - broker.dropped, broker.finished | broker.unsaved)
        self.note(f"a kill drops {len(rows)} rows, {self.now() - self.moved_at:.1f} s after their last move")
        if rows and self.now() - self.moved_at < TIMEOUT_S - HEARD_S:
            self.wrong("F4", f"a kill drops {len(rows)} rows while they move: {rows[:5]}")
        broker.dropped.update(rows)

    def check_kept_rows(self, is_only_copy):
        """F5."""
        rows = self.find_unfinished(self.forgotten, self.broker.finished | self.broker.unsaved)
        self.note(f"a kill has left {len(rows)} rows unfinished; only copy: {is_only_copy}")
        if rows and not is_only_copy:
            self.wrong("F5", f"a kill lets {len(rows)} forgotten rows expire: {rows[:5]}")

    def find_unfinished(self, rows, ends):
        return sorted(row for row in rows if not self.load.has_ended(self.load.spout_of(row), row, 0, ends))

    def unfinished(self):
        """F2."""
        return sorted(set(self.broker.rows) - set(self.broker.list_forgotten()))
