"""`SqlSpout` emits the rows of a query, in any database that SQLAlchemy supports."""

from __future__ import annotations

import re
from collections import Counter, deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from hashlib import blake2b
from itertools import islice, takewhile
from math import inf
from operator import itemgetter
from pathlib import Path
from typing import TYPE_CHECKING, Any, override
from uuid import UUID

from rainband import EventTime, UsageError, Wakeup
from rainband.connectors.addresses import check_url_or_secret, checked_names, place_of
from rainband.connectors.database.source.copies import is_copied
from rainband.connectors.database.source.late_commits import LateCommits
from rainband.core.durations import Seconds, in_seconds
from rainband.formats.fields import Decoded
from rainband.formats.json.embedded import has_json_text
from rainband.formats.script_types import find_json_fields
from rainband.messaging.json_text import JsonText
from rainband.sources.built_in import BuiltInSource
from rainband.sources.contract import Block, Reader, SourceContext
from rainband.sources.spout import Model, SourceSpout
from rainband.topology.traits.divisions import ONE_PARTITION
from rainband.topology.traits.source_traits import SourceTraits

if TYPE_CHECKING:
    from sqlalchemy import Select

PAGE_ROWS = 10_000
DIGEST_BYTES = 8
TIES_MAX = 100_000  # their digests must fit into a position
RECENT_ROWS = 100
TIES_WATCHED_MAX = 1000  # each poll reads them again
PATIENT_MYSQL = "SET SESSION net_write_timeout = 31536000"
# A result is read only as fast as the topology takes it. And PostgreSQL would begin a scan where the last one stopped.
BEFORE_STREAMING = {
    "postgresql": ["SET LOCAL idle_in_transaction_session_timeout = 0", "SET LOCAL synchronize_seqscans = off"],
    "mysql": [PATIENT_MYSQL],
    "mariadb": [PATIENT_MYSQL],
}

TABLES = re.compile(r'\b(?:from|join)\s+([\w."`]+)', re.IGNORECASE)


class SqlSpout(SourceSpout[Model]):
    """Reads the result of a SQL `query` from a database, either once or by polling.

    By default, it runs the query once and finishes. With `growing`, it instead polls every `poll_s` for rows with
    higher values in that column. Its first poll also emits the rows that have NULL there.

    `growing` is a column of the result, such as an id or a last-modified time, or a list of columns. A row that is
    committed after a row with a higher value has been read is not emitted, but is reported as a gap. `url` is a
    SQLAlchemy URL. Alternatively, `secret` names a secret that contains the URL. `outputs`, `of` and `event_time` work
    as in `SourceSpout`.
    """

    def __init__(
        self,
        query: str | Select[Any],
        *,
        url: str = "",
        secret: str = "",
        outputs: Sequence[str] = (),
        of: type[Model] | None = None,
        event_time: str | EventTime | Callable[..., object] | None = None,
        growing: str | Sequence[str] = (),
        poll_s: Seconds = 1.0,
    ) -> None:
        poll_s = in_seconds(poll_s)
        check_url_or_secret("SqlSpout", url, secret, "sqlite:////data/shop.db")
        if not (len(query.split()) > 1 if isinstance(query, str) else hasattr(query, "subquery")):
            raise UsageError(f"SqlSpout: query is {query!r:.80}", 'Use a query such as "SELECT * FROM orders"')
        if not (outputs or of or self.outputs):
            raise UsageError("SqlSpout has no fields", 'Write outputs=["id", "item"], or of=Model')
        if type(poll_s) not in (int, float) or poll_s < 0:
            raise UsageError(f"SqlSpout: poll_s is {poll_s!r:.80}", "Use a number of seconds")
        columns = checked_names("SqlSpout", "growing", growing) if growing else []
        source = QuerySource(query, url, secret, columns, poll_s)
        super().__init__(source, outputs=outputs, of=of, event_time=event_time)


@dataclass
class QuerySource(BuiltInSource):
    """One task reads."""

    query: str | Select[Any]
    url: str
    secret: str
    growing: list[str]
    poll_s: float

    blocking = True
    _division = ONE_PARTITION

    def __post_init__(self) -> None:
        self.ends = not self.growing
        condition = "the query always returns the same rows in the same order"
        if self.growing:
            condition = f"rows are committed in the order of {', '.join(self.growing)}"
        self.delivery_guarantee = f"each row counts exactly once, if {condition}"

    def reads_from(self) -> dict[str, str | list[str]]:
        tables = []
        with suppress(Exception):  # some statements of SQLAlchemy become text only for their own database
            tables = [name.rpartition(".")[2].strip('"`').lower() for name in TABLES.findall(str(self.query))]
        place = place_of(self.url, self.secret)
        return {"system": "a database", **place, "table": tables, "growing column": self.growing[:1] or ["none"]}

    @override
    def _describe_source(self) -> SourceTraits:
        """A bounded run counts its rows, and does not keep the last value of `growing`."""
        return replace(super()._describe_source(), resumes_bounded_runs=self.ends, is_static=self.ends)

    def stop_at_end(self) -> None:
        self.ends = True

    def start(self, context: SourceContext) -> None:
        super().start(context)
        self.engine().dispose()

    def engine(self) -> Any:
        from rainband.connectors.database.connection import engine_of

        return engine_of("SqlSpout", self.url or self.context.task.secret(self.secret), makes_folder=False)

    def partitions(self) -> list[str]:
        """A position means nothing in another column."""
        return [f"by {self.growing[0]}" if self.growing else "once"]

    def open(self, partition: str, position: Any) -> Reader:
        return (OnceReader if self.ends else GrowingReader)(self, position)

    def decode_again(self, raw: Any, state: Any) -> Decoded:
        return self.context.decoder.mappings([raw])[0]


class QueryReader(Reader):
    def __init__(self, source: QuerySource, position: Any) -> None:
        import sqlalchemy  # slow to import

        from rainband.connectors.database.source.dialects import dialect_of

        self.sql: Any = sqlalchemy
        self.source = source
        self.position = position
        self.engine = source.engine()
        check_file(self.engine.url)
        self.dialect = dialect_of(self.engine, source.query, is_copied(source.context))
        self.dialect.json_fields = find_json_fields(source.context.decoder.fields.model)
        self.resources = ExitStack()
        self.resources.callback(self.engine.dispose)
        self.query: Any = source.query
        if isinstance(self.query, str):
            # A colon would name a parameter, and a comment would hide what follows on its line.
            self.query = self.sql.text(self.query.rstrip("; \t\r\n").replace(":", "\\:") + "\n")
        self.names: list[str] = []

    def close(self) -> None:
        self.resources.close()

    @contextmanager
    def asking(self) -> Iterator[None]:
        try:
            yield
        except self.sql.exc.DBAPIError as error:
            reason = str(error.orig).strip().partition("\n")[0]
            raise ConnectionError(f"{self.engine.url.set(query={})}: {reason}") from None

    def run(self, connection: Any, statement: Any) -> Any:
        result = connection.execute(statement)
        if not self.names and (rounded := self.dialect.rounded(result)):
            problem = f"the server sends only six digits of the FLOAT column {rounded[0]}"
            self.source.context.task.report_notice(f"{problem}. For all of them, cast it to DOUBLE in the query")
        self.names = self.dialect.names(result)
        self.source.context.decoder.fields.check_columns("the query", self.names)
        return result

    def subquery(self) -> Any:
        """The query, with the columns of `growing`."""
        is_text = type(self.source.query) is str
        query = self.query.columns(*map(self.sql.column, self.source.growing)) if is_text else self.query
        return query.subquery("query")

    def has_null(self, rows: Any) -> Any:
        """Return the condition that a row of the `subquery` lacks a value of `growing`."""
        return self.sql.or_(*[rows.c[name].is_(None) for name in self.source.growing])

    def block(self, rows: Sequence[Any], origin: Any) -> Block:
        names, decoder = self.names, self.source.context.decoder
        rows = self.dialect.with_parsed_json(rows, names)
        return Block(
            rows,
            lambda rows: decoder.columns({name: list(map(itemgetter(at), rows)) for at, name in enumerate(names)}),
            origin,
            raw=lambda index: dict(zip(names, rows[index], strict=True)),
        )


class OnceReader(QueryReader):
    """Its position is the number of rows so far, and the digest of the last. It streams the result."""

    result: Any = None

    def read(self, limit: int) -> Block | tuple[()]:
        count, last = self.position or (0, b"")
        with self.asking():
            if self.result is None:
                connection = self.resources.enter_context(self.engine.connect())
                for setting in BEFORE_STREAMING.get(self.engine.name, ()):
                    connection.exec_driver_sql(setting)
                self.dialect.begin(connection)
                query = self._statement(connection)
                connection.execution_options(yield_per=PAGE_ROWS)
                self.result = self.resources.enter_context(self.run(connection, query))
                if count and last not in self._digests(connection, list(islice(self.result, count - 1, count))):
                    fix = "Rows may be missing or duplicated: give it an ORDER BY, or use growing="
                    self.source.context.report_gap(f"the query returned different rows after the restart. {fix}")
            rows = self.dialect.values(self.result.fetchmany(limit))
        if not rows:
            self.ended = True
            return ()
        self.position = (count + len(rows), _digest(rows[-1]))
        return self.block(rows, lambda index: f"row {count + index + 1} of the query")

    def _statement(self, connection: Any) -> Any:
        if not self.source.growing:
            return self.dialect.whole(connection, self.query, self.source.context.task.report_error)
        rows = self.subquery()  # a bounded run gets the rows that polling would find now
        columns = [rows.c[name] for name in self.source.growing]
        return self.dialect.select(connection, rows).order_by(*columns)

    def _digests(self, connection: Any, rows: list[Any]) -> list[bytes]:
        return list(map(_digest, [*self.dialect.values(rows), *self.dialect.formerly(connection, rows)]))


class NullReader(OnceReader):
    """Reads the rows that have NULL in a column of `growing`, and therefore no place in the order of polling."""

    def _statement(self, connection: Any) -> Any:
        rows = self.subquery()
        return self.dialect.select(connection, rows).where(self.has_null(rows))


class GrowingReader(QueryReader):
    """Its position is the last value, and the digests of the rows that had it, because more of those may follow in any
    order. Without digests, only higher values are read. Each page is a short transaction.

    Then follows the identity of the server and the tables. Releases before 0.2 stored none, and had local times.
    If the first poll has found rows with NULL, the position of their `NullReader` comes last. It has no digest once
    they are all read.
    """

    def __init__(self, source: QuerySource, position: Any) -> None:
        super().__init__(source, position)
        self.null_position = position[3] if position and position[3:] else None
        is_first_poll = position is None or bool(self.null_position and self.null_position[1])
        self.nulls = NullReader(source, self.null_position) if is_first_poll else None
        self.page: list[Any] = []
        self.due_at = -inf
        self.identity: dict[str, str] = dict(position[2]) if position and position[2:] else {}
        self.recent: deque[bytes] = deque(maxlen=RECENT_ROWS)  # digests of the rows before the position
        self.reported: Any = None
        self.awaits_replica = False
        self.late: LateCommits | None = None
        self.has_told_of_null = self.has_told_of_change = False
        self.start_over = f"To read them, start over with --replace --drop-state {source.context.task.component}"

    def close(self) -> None:
        if self.nulls is not None:
            self.nulls.close()
        super().close()

    def _read_nulls(self, nulls: NullReader, limit: int) -> Block | tuple[()]:
        block = nulls.read(limit)
        if nulls.position is not None:
            self.null_position = nulls.position if block else (nulls.position[0], b"")
            self._move((), b"")
        if not block:
            nulls.close()
            self.nulls = None
        return block

    def read(self, limit: int) -> Block | tuple[()]:
        if self.nulls is not None and (block := self._read_nulls(self.nulls, limit)):
            return block
        if not self.page and self.source.context.now() >= self.due_at:
            self._fetch()
        rows, self.page = self.page[:limit], self.page[limit:]
        if not rows:
            return ()
        (before, digests, *_), value = self.position or ((), b""), self._value(rows[-1])
        ties = takewhile(lambda row: self._value(row) == value, reversed(rows))
        digests = (digests if value == before else b"") + b"".join(map(_digest, ties))
        growing = self.source.growing
        if len(digests) > TIES_MAX * DIGEST_BYTES:
            problem = f"more than {TIES_MAX:,} rows have the same {', '.join(growing)}"
            raise UsageError(problem, f"Add a unique column, as in growing={[*growing, 'id']}, and start over")
        self._move(value, digests)
        self.recent.extend(map(_digest, rows[-RECENT_ROWS:]))
        self.late = self.late or LateCommits(before)
        self.late.note(map(self._value, rows), self.source.context.now())
        return self.block(rows, lambda index: f"the row with {growing[0]} {self._value(rows[index])[0]}")

    def wakeup(self) -> Wakeup | None:
        return Wakeup(at=self.due_at) if self.due_at > self.source.context.now() else None

    def lag(self) -> int:
        return len(self.page)

    def _move(self, value: Sequence[Any], digests: bytes) -> None:
        self.position = (value, digests, tuple(self.identity.items()))
        if self.null_position is not None:
            self.position += (self.null_position,)

    def _fetch(self) -> None:
        with self.asking(), self.engine.connect() as connection:
            self.dialect.begin(connection)
            self.rows = self.subquery()
            self.selected = self.dialect.select(connection, self.rows)
            if self.position and len(self.position) == 2:
                self._convert_position(connection)
            value, digests, *_ = self.position or ((), b"")
            seen = _counted(digests)
            count = seen.total()
            rows = self.dialect.values(self._select(connection, value, bool(seen), count + PAGE_ROWS))
            if rows:
                self._check_zones(value, self._value(rows[0]))
            ties = list(takewhile(lambda row: self._value(row)[: len(value)] == value, rows)) if seen else []
            unseen = list(_unseen(ties, seen))
            self._check_source(connection, value, rows, is_found=len(unseen) < len(ties))
            if len(rows) < count + PAGE_ROWS:  # a backlog has no time for it
                self._check_unread(connection, value)
        is_id = len(ties) == count == 1 and _is_unique(value)  # so it is the same row, even if it has changed
        if is_id and unseen and len(value) > 1 and not self.has_told_of_change:
            self.has_told_of_change = True
            notice = f"the row with {', '.join(map(str, value))} has changed without getting a higher value"
            self.source.context.task.report_notice(f"{notice}, so it is not read again. Use a finer time")
        self.page = ([] if is_id else unseen) + rows[len(ties) :]
        if len(rows) < count + PAGE_ROWS:
            self.due_at = self.source.context.now() + self.source.poll_s
        if value:
            self._move(value, b"" if not self.page and count > TIES_WATCHED_MAX else digests)

    def _check_unread(self, connection: Any, value: Sequence[Any]) -> None:
        """Now and then, report the rows that polling has passed by."""
        context, late, name = self.source.context, self.late, self.source.growing[0]
        if late is None or self.awaits_replica or context.now() < late.due_at:
            return
        rows = self._select(connection, late.floor, False, len(late.watched) + PAGE_ROWS, before=value)
        if missed := late.unread(map(self._value, self.dialect.values(rows)), context.now()):
            problem = f"{len(missed):,} row(s) were committed after later ones were read, and are skipped, such as that"
            fix = "Hold new rows back in the query, or use PostgresChanges"
            context.report_gap(f"{problem} with {name} {missed[0][0]}. {fix}", len(missed), holds=False)
        emitted = self.null_position[0] if self.null_position else 0
        nulls = self.selected.where(self.has_null(self.rows)).offset(emitted).limit(1)
        if not self.has_told_of_null and connection.execute(nulls).fetchall():
            self.has_told_of_null = True
            notice = f"rows with NULL in {' or '.join(self.source.growing)} are read only by the first poll"
            context.task.report_notice(f"{notice}. Give new rows a value, or leave them out in the query")

    def _convert_position(self, connection: Any) -> None:
        """Find the rows of an earlier release's position. They also decide a local time that happened twice."""
        value, digests = self.position
        starts, seen = self.dialect.meanings(connection, self.source.growing, value), _counted(digests)
        for start in starts:
            found, read = self._select(connection, start, True, seen.total() + PAGE_ROWS), []
            for row, former in zip(self.dialect.values(found), self.dialect.formerly(connection, found), strict=True):
                if seen[digest := _digest(former)] > 0:
                    seen[digest] -= 1
                    read.append(row)
            if read:
                digests = b"".join([*map(_digest, read), *seen.elements()])
                return self._move(self._value(read[-1])[: len(value)], digests)
        return self._move(starts[0], digests)

    def _check_zones(self, value: Sequence[Any], found: Sequence[Any]) -> None:
        for name, old, new in zip(self.source.growing, value, found, strict=False):
            if {_has_zone(old), _has_zone(new)} == {False, True}:
                problem = f"the column {name} has gained or lost its time zone, so rows after {old} may be skipped"
                raise UsageError(problem, self.start_over)

    def _check_source(self, connection: Any, value: Sequence[Any], rows: list[Any], *, is_found: bool) -> None:
        """Report rows that may be new although they are before the position. `is_found`: its own row is as it was."""
        identity = self.dialect.identity(connection)
        changed = [name for name in identity if self.identity.get(name, identity[name]) != identity[name]]
        may_restart = bool(value) and type(value[0]) is int  # times go on after a restore, but ids are drawn again
        if is_found and may_restart and not self.recent:
            self.recent.extend(map(_digest, reversed(self._before(connection, value, RECENT_ROWS))))
        elif value and not is_found and (changed or (may_restart and not rows)):
            if not (before := self._before(connection, value, 1)) and not rows:
                return  # it is empty, so the next rows will tell
            for row in before:
                last, is_known = self._value(row)[: len(value)], _digest(row) in self.recent
                if changed or not (is_known or last in (value, self.reported)):
                    if not rows and self._await_replica(connection, value, identity, changed):
                        return
                    self.reported = last
                    why = f"{changed[0]} is another one" if changed else f"the query now ends at {last[0]}"
                    problem = f"{why}, and lacks the last row that was read. New rows up to {value[0]} are skipped"
                    self.source.context.report_gap(f"{problem}. {self.start_over}")
        elif self.awaits_replica and not is_found:
            if set(self.recent).isdisjoint(map(_digest, self._before(connection, value, RECENT_ROWS))):
                problem = f"the server has reached {value[0]} again, but lacks the last row that was read"
                effect = "Unless that row was only updated or deleted, new rows up to it are skipped"
                self.source.context.report_gap(f"{problem}. {effect}. {self.start_over}")
        self.identity = identity or self.identity
        self.awaits_replica = False
        if is_found or rows:
            connection.info["reached_position"] = True

    def _await_replica(
        self, connection: Any, value: Sequence[Any], identity: dict[str, str], changed: list[str]
    ) -> bool:
        """Return whether a server that ends before the position may only be lagging, and say so once."""
        server_marks = {name for name in identity if not name.startswith("the table ")}
        if server_marks.isdisjoint(changed) and (connection.info.get("reached_position") or (server_marks and changed)):
            return False  # the same server has lost rows, or replaced a table
        was_waiting = self.awaits_replica
        self.awaits_replica = self.dialect.is_replica(connection)
        if self.awaits_replica and not was_waiting:
            notice = f"the server is a replica that has not caught up with {self.source.growing[0]} {value[0]}"
            self.source.context.task.report_notice(f"{notice}. If this lasts, check whether its primary was restored")
        return self.awaits_replica or was_waiting  # it may have been promoted since the query, so poll once more

    def _before(self, connection: Any, value: Sequence[Any], limit: int) -> list[Any]:
        return self.dialect.values(self._select(connection, value, False, limit, backwards=True))

    def _select(
        self,
        connection: Any,
        value: Sequence[Any],
        with_ties: bool,
        limit: int,
        *,
        backwards: bool = False,
        before: Sequence[Any] = (),
    ) -> list[Any]:
        """The rows behind `value`, or `backwards` the others, as the driver gives them. They end `before` a value."""
        sql, columns = self.sql, [self.rows.c[name] for name in self.source.growing]
        statement = self.selected.where(*[each.is_not(None) for each in columns])
        behind = self._behind(columns, value, with_ties)
        if before:
            statement = statement.where(~self._behind(columns, before, True))
        if backwards:
            statement = statement.where(~behind).order_by(*map(sql.desc, columns))
        else:
            statement = statement.where(behind, *self.dialect.for_index(columns[0], value[:1])).order_by(*columns)
        with self.run(connection, statement.limit(limit)) as result:
            rows = list(result.cursor.fetchall())  # the driver's own rows take half the time
        self.places = [list(map(str.lower, self.names)).index(name.lower()) for name in self.source.growing]
        return rows

    def _behind(self, columns: Sequence[Any], value: Sequence[Any], with_ties: bool) -> Any:
        behind = self.sql.true() if with_ties or not value else self.sql.false()
        for column, each in reversed(list(zip(columns, value, strict=False))):  # not all databases can compare rows
            compared, bound = self.dialect.comparable(column, each)
            behind = (compared >= bound) & ((compared > bound) | behind)
        return behind

    def _value(self, row: Any) -> tuple[Any, ...]:
        return tuple([row[place] for place in self.places])


def check_file(url: Any) -> None:
    """SQLite would make an empty one, and then miss the table."""
    is_file = url.get_backend_name() == "sqlite" and url.database not in (None, "", ":memory:")
    if is_file and "uri" not in url.query and not (path := Path(url.database).absolute()).exists():
        raise UsageError(f"there is no file {path}", "Use four slashes before an absolute path: sqlite:////data/shop.db")


def _digest(row: Any) -> bytes:
    """Stored positions have these, so they must not depend on whether JSON was parsed."""
    values = tuple(row)
    if not {JsonText, list}.isdisjoint(map(type, values)) and has_json_text(values):
        from rainband.connectors.postgres.loaders import parse_json_texts

        values = tuple(map(parse_json_texts, values))
    return blake2b(repr(values).encode(), digest_size=DIGEST_BYTES).digest()


def _counted(digests: bytes) -> Counter[bytes]:
    return Counter([digests[at : at + DIGEST_BYTES] for at in range(0, len(digests), DIGEST_BYTES)])


def _has_zone(value: Any) -> bool | None:
    return value.tzinfo is not None if hasattr(value, "astimezone") else None


def _is_unique(value: Sequence[Any]) -> bool:
    return len(value) > 1 or isinstance(value[0], int | UUID)


def _unseen(rows: list[Any], seen: Counter[bytes]) -> Iterator[Any]:
    for row in rows:
        seen[digest := _digest(row)] -= 1
        if seen[digest] < 0:
            yield row
