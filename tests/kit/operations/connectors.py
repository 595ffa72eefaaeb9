"""The spouts and the sink that reach the `Systems`, with a stand-in for each kind of source that needs a server."""

import json
from dataclasses import replace

from kit.operations.systems import FIELDS, append_lines, read_lines
from kit.paces.world import PARTITIONS
from rainband import ReliableSpout, Sink
from rainband.sources import Reader, SourceSpout
from rainband.sources.built_in import BuiltInSource

NEVER_IDLE_S = 1e6  # or the watermark would follow the clock, and results would depend on how long an operation takes


class Topic(BuiltInSource):
    """Replayable partitions, as in Kafka. They end once their folder has the file `end`."""

    ends = True
    divisible = True
    traits = {"has_broker": True, "start": "earliest", "consumer_group": "job"}

    def __init__(self, folder, name="", partitions=PARTITIONS):
        self.folder = folder
        self.name = name
        self.names = partitions

    def _describe_source(self):
        return replace(super()._describe_source(), **self.traits)

    def reads_from(self):
        return {"topic": self.folder.name}

    def partitions(self):
        return self.names

    def open(self, partition, position):
        return LineReader(self, partition, position or 0)

    def find_commits(self, partition):
        return self.folder / f"{partition}.commits-of-{self.name}"

    def read_committed(self, partition):
        return max(read_lines(self.find_commits(partition)), default=0)


class Lake(Topic):
    """Commits that a run reads up to their current end."""

    traits = {"catches_up": True, "resumes_bounded_runs": False}


class Changes(Topic):
    """Change capture from a slot, which discards what has been committed."""

    ends = False
    traits = {"captures_changes": True, "confirms_rows": True, "forgets_committed": True}

    def open(self, partition, position):
        return LineReader(self, partition, max(position or 0, self.read_committed(partition)))


class Queue(Topic):
    """It delivers again what has not been committed, so its rows count at least once."""

    ends = False
    replays = False
    divisible = False
    traits = {"has_broker": True, "redelivers": True}

    def open(self, partition, position):
        return LineReader(self, partition, self.read_committed(partition))


class Sender(Queue):
    """A client that waits for the acknowledgment of its rows, and otherwise sends them again."""

    traits = {"keeps_backlog": False, "needs_prompt_acks": True, "has_only_new_rows": True}


class LineReader(Reader):
    """Its position is an offset in bytes."""

    def __init__(self, source, partition, position):
        self.source = source
        self.partition = partition
        self.path = source.folder / partition
        self.end_mark = source.folder / "end"
        self.position = position

    def read(self, limit):
        is_complete = self.source.ends and self.end_mark.exists()
        lines = []
        if self.lag():
            with self.path.open("rb") as file:
                file.seek(self.position)
                lines = [line for line in file if line.endswith(b"\n")][:limit]
        self.position += sum(map(len, lines))
        self.has_unread = bool(self.lag())
        self.ended = is_complete and not self.has_unread
        return [json.loads(line) for line in lines]

    def lag(self):
        return int(self.path.stat().st_size > self.position)

    def commit(self, position):
        append_lines(self.source.find_commits(self.partition), position)


class LineSpout(SourceSpout):
    idle_s = NEVER_IDLE_S


class OwnOffsets(ReliableSpout):
    """Each of its two tasks reads one partition, and stores its offset under the same key."""

    outputs = FIELDS
    offset = 0

    def __init__(self, folder):
        self.folder = folder

    def open(self, context):
        self.path = self.folder / PARTITIONS[context.task_index]

    def position(self):
        return {"offset": self.offset}

    def seek(self, position):
        self.offset = position["offset"]

    def next_tuple(self):
        for row in read_lines(self.path)[self.offset :]:
            self.offset += 1
            if "t" in row:
                self.emit(list(row.values()), message_id=self.offset)


class OwnPartitions(ReliableSpout):
    """Its tasks share out the partitions. One that has none returns None as its position."""

    outputs = FIELDS
    divisible = True

    def __init__(self, folder):
        self.folder = folder

    def open(self, context):
        self.offsets = dict.fromkeys(PARTITIONS[context.task_index :: len(context.tasks())], 0)

    def own_partitions(self):
        return list(self.offsets)

    def position(self):
        return dict(self.offsets) or None

    def seek(self, position):
        self.offsets = {partition: position.get(partition, 0) for partition in self.offsets}

    def next_tuple(self):
        for partition, offset in self.offsets.items():
            for row in read_lines(self.folder / partition)[offset:]:
                self.offsets[partition] += 1
                if "t" in row:
                    self.emit(list(row.values()), message_id=row["n"])


class Results(Sink):
    """Appends each batch of pairs (key, text) to a file. With a `key`, the newest text of a key counts."""

    def __init__(self, path, key=()):
        self.path = path
        self.key = key

    def write(self, tups, batch):
        append_lines(self.path, [batch, [list(tup.values) for tup in tups]])


def read_pairs(path):
    """Return what `Results` has written. Like a real sink, it ignores a batch that it has had before."""
    batches = {}
    for name, pairs in read_lines(path):
        batches.setdefault(name, pairs)
    return [pair for pairs in batches.values() for pair in pairs]
