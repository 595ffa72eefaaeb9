"""Follows the binlog from a position, so that each change and each statement is taken exactly once."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, suppress

from rainband.connectors.database.mysql_connection import Connection
from rainband.connectors.mysql.source.binlog import Commit, Parser, Place, Statement, UnreadableLog, WantedTables
from rainband.connectors.mysql.source.gtids import Gtid
from rainband.connectors.mysql.source.position import Mark, Position, mark_of
from rainband.connectors.mysql.source.servers import LogServer
from rainband.connectors.mysql.source.stream import EventStream
from rainband.sources.capture.changes import Change

OTHER_HISTORY = "possibly after a restore or a failover, or because it is another server"


class OpenTransaction:
    """A transaction of which only some items were taken. After a restart, the server sends all of them again.

    `taken` counts those items by table, across restarts.
    """

    def __init__(self, mark: Mark, taken: Iterable[tuple[str, int]] = ()) -> None:
        self.mark = mark
        self.taken = dict(taken)
        self.received: dict[str, int] = {}  # on this connection

    def count_item(self, table: str) -> bool:
        """Count the next item of a table. Returns False if it was taken before the restart."""
        self.received[table] = received = self.received.get(table, 0) + 1
        if received <= self.taken.get(table, 0):
            return False
        self.taken[table] = received
        return True


class Log:
    """A cursor in the binlog, at `position` or else at the present. Raises ConnectionError or UnreadableLog.

    Its attributes `gtids`, `latest` and `prepared` are those of a `Position`. `unread_xids` collects the XA
    transactions that were committed, but whose rows are in the log before the first start.
    """

    def __init__(self, server: LogServer, position: Position | None, connect: Callable[[], Connection]) -> None:
        self.server = server
        self.connect = connect
        self.name = server.connection.server.name
        gtids = server.gtids(None if position is None else position.gtids)
        if gtids is None and server.may_catch_up():
            raise ConnectionError(
                f"{self.name} is a replica that lacks transactions that were read. The spout continues once it has "
                "caught up. If it was promoted without them, the spout needs a new snapshot"
            )
        if gtids is None:
            raise UnreadableLog(f"{self.name} lacks transactions that were read, {OTHER_HISTORY}")
        self.gtids = gtids
        self.latest: Mark | None = position.latest if position else None
        self.unfinished: OpenTransaction | None = None
        if position and position.unfinished:
            self.unfinished = OpenTransaction(position.unfinished, position.emitted)
        self.prepared = set(position.prepared if position else ())
        self.unread_xids: list[str] = []
        self._last_end: Place = (0, 0)
        self._error: Exception | None = None
        self.is_emptied = False  # the last `receive` has parsed all that had arrived
        self._check_history()

    def follow(self, session: Connection, wanted: WantedTables) -> None:
        self.parser = Parser(wanted, self.server.charsets())
        self.stream = EventStream(session, self.server, str(self.gtids))

    def _check_history(self) -> None:
        """A restored server uses its GTIDs again, as does another MariaDB with the same id. So read the last again."""
        if self.latest is None:
            if gtid := self.gtids.highest():
                self.latest = (*gtid, self._start_time_of(gtid))
        elif (expected := self.latest[2]) and self._start_time_of(self.latest[:2]) not in (0, expected):
            problem = f"the transaction {self.latest[0]}{self.latest[1]} of {self.name} is not the one that was read"
            raise UnreadableLog(f"{problem}, {OTHER_HISTORY}")

    def _start_time_of(self, gtid: Gtid) -> int:
        """The start time of a finished transaction, or 0 if it is empty or no longer in the log."""
        parser = Parser(WantedTables(), {})
        with closing(self.connect()) as session, suppress(UnreadableLog):
            stream = EventStream(session, self.server, self.gtids.without(gtid), follows=False)
            while not stream.has_ended:
                is_emptied = parser.parse(stream.receive, items_max=0)
                transaction = parser.items[0].transaction if parser.items else parser.transaction
                if transaction is not None and (transaction.start_time or parser.items):
                    return transaction.start_time if transaction.gtid == gtid else 0
                if is_emptied and not stream.has_ended:
                    stream.wait()
        return 0

    def peek_statements(self, wanted: WantedTables) -> Iterator[Statement]:
        """Read the statements between the finished transactions and the end of the log, on another connection."""
        parser = Parser(wanted, self.parser.charsets)
        with closing(self.connect()) as session, suppress(UnreadableLog):  # the reader stops when it gets there
            stream = EventStream(session, self.server, str(self.gtids), follows=False)
            while not stream.has_ended:
                if parser.parse(stream.receive, items_max=0) and not stream.has_ended:
                    stream.wait()
                yield from [item for item in parser.items if isinstance(item, Statement)]
                parser.items.clear()

    def receive(self, limit: int) -> None:
        """Parse what has arrived. An error is raised only once all items before it have been taken."""
        if self._error is None:
            try:
                self.is_emptied = self.parser.parse(self.stream.receive, limit)
            except (UnreadableLog, ConnectionError) as error:
                self._error = error
                self.is_emptied = False
        if self._error is not None and not self.parser.items:
            raise self._error

    def take(self, limit: int, must_wait: Callable[[Change], bool] | None) -> list[Change] | Statement:
        """The next statement, or else up to `limit` changes, which end before the first one that `must_wait`.

        They end with a commit if they include one. Otherwise a busy log would never be found at a commit.
        """
        items = self.parser.items
        count = changes = committed = 0
        for item in items:
            if type(item) is Commit:
                committed = count + 1
            elif type(item) is Change and changes < limit and not (must_wait and must_wait(item)):
                changes += 1
            else:
                break
            count += 1
        if not count and items and isinstance(statement := items[0], Statement):
            del items[0]
            return statement if self._is_new(statement, statement.name) else []
        taken = []
        for item in items[: committed or count]:
            if isinstance(item, Commit):
                self._finish(item)
            elif isinstance(item, Change) and self._is_new(item, item.relation.name):
                taken.append(item)
        del items[: committed or count]
        return taken

    def _is_new(self, item: Change | Statement, table: str) -> bool:
        if self.unfinished is None:
            self.unfinished = OpenTransaction(mark_of(item.transaction))
        elif not self.unfinished.received and self.unfinished.mark != mark_of(item.transaction):
            raise UnreadableLog(f"{self.name} does not continue a partly read transaction, {OTHER_HISTORY}")
        return self.unfinished.count_item(table)

    def _finish(self, commit: Commit) -> None:
        self.gtids.add(commit.transaction.gtid)
        self.latest = mark_of(commit.transaction)
        self._last_end = commit.end
        if commit.xa is not None:
            phase, xid = commit.xa
            if phase == "PREPARE":
                self.prepared.add(xid)
            elif xid in self.prepared:
                self.prepared.remove(xid)
            elif phase == "COMMIT":
                self.unread_xids.append(xid)
        if self.unfinished is not None and self.unfinished.mark[:2] == commit.transaction.gtid:
            self.unfinished = None

    def is_visible(self) -> bool:
        """Whether a SELECT sees all transactions that were taken."""
        return self.server.shows(str(self.gtids), self._last_end)

    @property
    def is_idle(self) -> bool:
        """Whether all that was parsed has been taken, and ends with a commit."""
        return not self.parser.items and self.parser.transaction is None

    def has_reached(self, end: Place) -> bool:
        """Whether all transactions before `end` were taken, and none only in part."""
        if self.unfinished is not None:
            return False
        return self._last_end >= end or (self.is_idle and (self.parser.file, self.parser.offset) >= end)
