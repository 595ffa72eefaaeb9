"""`NatsSpout` reads a stream of NATS JetStream.

Its positions are stored in the checkpoints, so it needs no durable consumer and sends no acknowledgements.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from itertools import combinations
from math import inf
from typing import Any, ClassVar, override

from rainband import EventTime, UsageError
from rainband.connectors.addresses import Address, checked_names
from rainband.connectors.nats.connection import NATS, is_valid_subject
from rainband.connectors.nats.source.reader import ALL_SUBJECTS, EARLIEST, LATEST, NatsReader
from rainband.connectors.nats.source.subjects import overlaps
from rainband.formats import Format, Json
from rainband.runtime.compatibility.source_changes import start_text
from rainband.sources.contract import Reader, SourceContext
from rainband.sources.messages import MessageSource, MessageSpout, Metadata
from rainband.sources.spout import Model
from rainband.topology.traits.divisions import DIVIDES, ONE_PARTITION
from rainband.topology.traits.source_traits import SourceTraits

FORMER = "former partition "  # begins the name of a note


class NatsSpout(MessageSpout[Model]):
    """Reads a NATS JetStream `stream` exactly once. Messages that were removed before they were read are reported.

    `subjects` limits it to some subjects, which may have wildcards. Each of them is a partition, so several tasks can
    read them in parallel. `start` specifies where to start reading: "earliest", "latest", or a datetime in the past.
    Messages are JSON objects unless you set `format`. `metadata` can add the fields "subject", "sequence", "timestamp"
    or "headers". `outputs`, `of` and `event_time` work as in `SourceSpout`.

    `url` has the form `nats://user:password@host:4222` or `nats://token@host`. Alternatively, `secret` names a secret
    that contains the URL. `tls://` connects over TLS, using the certificate files in `tls`. `credentials` is the path
    of a `.creds` file on the worker hosts.
    """

    def __init__(
        self,
        stream: str,
        *,
        url: str = "",
        secret: str = "",
        tls: Mapping[str, str] | None = None,
        credentials: str = "",
        subjects: Sequence[str] = (),
        start: str | datetime = EARLIEST,
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        format: Format | None = None,
        metadata: Sequence[str] = (),
        event_time: str | EventTime | Callable[..., object] | None = None,
    ) -> None:
        if not is_valid_subject(stream) or set(stream) & set(".*>/\\"):
            raise UsageError(
                f"NatsSpout: stream is {stream!r:.80}", "Use a stream's name, and put subjects in subjects="
            )
        address = Address("NatsSpout", NATS, url, secret, tls)
        source = NatsSource(address, str(credentials), stream, _checked_subjects(subjects), _checked_start(start))
        super().__init__(source, outputs, of, format or Json(), metadata, event_time)


@dataclass
class NatsSource(MessageSource):
    """Each of the `subjects` is a partition."""

    address: Address
    credentials: str
    stream: str
    subjects: list[str]
    begin: str | datetime
    was_missing: bool = False  # then all messages of the stream are new
    noticed_at: float = -inf  # when it last reported messages that were replaced or purged
    stops: dict[str, int] = field(default_factory=dict)  # in a bounded run, the last sequence for each subject

    METADATA: ClassVar[Metadata] = {
        "subject": lambda delivery: delivery.message.subject,
        "sequence": lambda delivery: delivery.sequence,
        "timestamp": lambda delivery: delivery.time_ns / 1e9,
        "headers": lambda delivery: dict(delivery.message.headers or {}),
    }
    blocking = True
    _former: Sequence[tuple[str, Any]] = ()  # the filters that only earlier deploys have read, each with its position

    @override
    def _describe_source(self) -> SourceTraits:
        division = DIVIDES if len(self.subjects) > 1 else ONE_PARTITION
        return replace(super()._describe_source(), start=start_text(self.begin), has_broker=True, division=division)

    @override
    def _topic_of(self, partition: str) -> str:
        return partition

    def reads_from(self) -> dict[str, str | list[str]]:
        return {**self.address.place(), "stream": self.stream, "subject": self.subjects}

    def stop_at_end(self) -> None:
        self.ends = True
        self.stops = {}

    def start(self, context: SourceContext) -> None:
        super().start(context)
        self.address.check(context.task)

    def partitions(self) -> list[str]:
        return [f"{self.stream} {subject}" for subject in self.subjects]

    def task_of(self, partition: str, tasks: int) -> int:
        names = self.partitions()
        return names.index(partition) % tasks if partition in names else super().task_of(partition, tasks)

    def resume(self, positions: Mapping[str, Any]) -> None:
        """Every task notes the positions of former filters, because after a crash it gets only its own positions."""
        feed = self.context.feed
        notes = feed.stored_notes if feed is not None else {}
        noted = {name.removeprefix(FORMER): at for name, at in notes.items() if name.startswith(FORMER)}
        known = {**noted, **positions}
        current = self.partitions()
        former = {name: at for name, at in known.items() if name.startswith(f"{self.stream} ") and name not in current}
        self._former = [(name.partition(" ")[2], at) for name, at in former.items()]
        if feed is not None:
            feed.notes.update({FORMER + name: at for name, at in former.items()})

    def former_positions(self, subject: str) -> dict[str, tuple[int, int]]:
        """The positions of the former filters that overlap `subject`."""
        return {name: position for name, position in self._former if overlaps(name, subject)}

    def open(self, partition: str, position: Any) -> Reader:
        return NatsReader(self, partition.partition(" ")[2], position)


def _checked_start(start: str | datetime) -> str | datetime:
    if start in (EARLIEST, LATEST):
        return start
    with suppress(ValueError):
        moment = datetime.fromisoformat(str(start))  # SQL has no other way to write it
        if moment.tzinfo is not None and moment <= datetime.now(UTC):
            return moment
    fix = 'Use "earliest", "latest", or a datetime in the past, with a time zone'
    raise UsageError(f"NatsSpout: start is {start!r:.80}", fix)


def _checked_subjects(given: Sequence[str]) -> list[str]:
    subjects = checked_names("NatsSpout", "subjects", given or ALL_SUBJECTS)
    for subject in subjects:
        if not is_valid_subject(subject, allows_wildcards=True):
            raise UsageError(f"NatsSpout: {subject!r:.80} is not a subject", 'Use one like "orders.*" or "orders.>"')
    for first, second in combinations(subjects, 2):
        if overlaps(first, second):
            problem = f"NatsSpout: the subjects '{first}' and '{second}' overlap, so messages would be read twice"
            raise UsageError(problem, "Remove or narrow one of them")
    return subjects
