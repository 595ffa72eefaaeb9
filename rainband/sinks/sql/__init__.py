"""`SqlSink` writes tuples as rows of a table, in any database that SQLAlchemy supports.

The other modules are imported when a task starts, because SQLAlchemy takes long to import. `changes` turns tuples into
rows to store and keys to delete. `columns` converts a value exactly for its column, or refuses it. `guesses` chooses
the types of the sink's own tables. `database` has the statements that every database knows, and `sqlite`, `postgres`
and `mariadb` what differs. `writer` runs the transactions.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from rainband import Batch, FailTuple, Sink, TopologyContext, Tuple, UsageError
from rainband.formats.fields import Fields
from rainband.sinks.earlier_rows import EarlierRows
from rainband.sinks.folders import warn_if_deleted_with_topology
from rainband.sinks.keys import check_deletions, check_single_task, field_names
from rainband.sinks.lost_rows import report_lost_rows

if TYPE_CHECKING:
    from rainband.sinks.sql.writer import TableWriter


class SqlSink(Sink, EarlierRows):
    """Inserts each tuple once into `table`, with each field in the column of the same name.

    With `key`, a tuple updates the row with the same key. It deletes that row instead if its fields have the values in
    `delete_if`, such as `{"op": "delete"}`, and all rows if they have those in `truncate_if`. `url` is an SQLAlchemy
    URL, such as `sqlite:////data/shop.db`, and `secret` names a secret with that URL. `schema`, or a dot in `table`,
    chooses the schema.

    A table that does not exist is created, with the types of the model `of`, or else with columns that are widened
    when a value does not fit. Lists and arrays fit the vector columns of pgvector, and `vectors` has the dimensions of
    those to create, such as `{"embedding": 1536}`.

    With `owns_table=True`, a new topology first deletes all rows of the table. Otherwise a sink with `delete_if`
    reports that the table has rows already, unless `owns_table=False` says that others write there too.

    >>> import sqlite3
    >>> sink = SqlSink("prices", url="sqlite:///shop.db", key=["item"])
    >>> _ = run_bolt(sink, [["tea", 300], ["tea", 400]], fields=["item", "cents"])
    >>> database = sqlite3.connect("shop.db")
    >>> database.execute("SELECT * FROM prices").fetchall()
    [('tea', 400)]
    >>> database.close()
    """

    blocking = True

    # Private, so that they cannot collide with attributes of subclasses. Stored pickles may lack them.
    __schema: str | None = None
    __of: type | None = None
    __delete_if: Mapping[str, object] = {}
    __truncate_if: Mapping[str, object] = {}
    __writer: TableWriter | None = None
    __context: TopologyContext | None = None
    __vectors: Mapping[str, int] = {}

    def __init__(
        self,
        table: str,
        *,
        url: str = "",
        secret: str = "",
        key: Sequence[str] = (),
        schema: str | None = None,
        of: type | None = None,
        delete_if: Mapping[str, object] | None = None,
        truncate_if: Mapping[str, object] | None = None,
        owns_table: bool | None = None,
        vectors: Mapping[str, int] | None = None,
    ) -> None:
        if vectors is not None:
            if not hasattr(vectors, "keys") or not all(type(size) is int and size > 0 for size in vectors.values()):
                raise UsageError(f"SqlSink: vectors is {vectors!r:.80}", 'Write vectors={"embedding": 1536}')
            self.__vectors = dict(vectors)
        self._set_owns_table(owns_table)
        if bool(url) == bool(secret):
            raise UsageError("SqlSink needs either url= or secret=", 'Write url="sqlite:////data/shop.db"')
        self.table = table
        self.url = url
        self.secret = secret
        self.key = field_names(key)
        check_deletions("SqlSink", self.key, delete_if, truncate_if)
        self.__truncate_if = dict(truncate_if or {})
        self.__schema = schema or None
        self.__of = Fields(of=of).model
        self.__delete_if = dict(delete_if or {})
        self.required_input_fields = tuple(self.__delete_if)

    def prepare(self, context: TopologyContext) -> None:
        import sqlalchemy

        from rainband.connections.databases import engine_of

        if self.__truncate_if:
            check_single_task("SqlSink", context)
        self.sql: Any = sqlalchemy
        self.engine = engine_of("SqlSink", self.url or context.secret(self.secret))
        if self.__vectors and self.engine.dialect.name != "postgresql":
            raise UsageError("SqlSink: vectors needs PostgreSQL with pgvector", "Without it, lists are stored as JSON")
        if self.engine.dialect.name == "sqlite" and (file := self.engine.url.database) and ":" not in file:
            warn_if_deleted_with_topology(file, context)
        self.__context = context
        has_rows, clear = lambda: self._new_writer().has_rows(), lambda: self._new_writer().delete_all()
        self._deal_with_earlier_rows(context, self.table, bool(self.__delete_if), has_rows, clear)

    def _new_writer(self) -> TableWriter:
        from rainband.sinks.sql.writer import TableWriter, find_table

        table = find_table(self.engine, self.table, self.__schema, self.key)
        table.vectors = self.__vectors
        return TableWriter(self.engine, table, Fields(of=self.__of).types, self.__delete_if, self.__truncate_if)

    def needs_replaced_rows(self) -> bool:
        """A subclass may, such as one with its own `write`. A truncate needs the order of rows of different keys."""
        return type(self) is not SqlSink or bool(self.__truncate_if)

    def writes_columns(self) -> bool:
        """A subclass with its own `write` may do something else."""
        return type(self).write is SqlSink.write

    def write(self, tups: Sequence[Tuple], batch: str) -> None:
        with self._writing(batch) as writer:
            writer.write(tups, Batch(batch))

    def read_back(self, fields: Sequence[str], rows_max: int) -> Sequence[Mapping[str, Any]] | None:
        from rainband.sinks.sql.reading import last_rows
        from rainband.sinks.sql.writer import find_table

        if not self.writes_columns():
            return None
        return last_rows(self.engine, find_table(self.engine, self.table, self.__schema, self.key), fields, rows_max)

    @contextmanager
    def _writing(self, batch: str) -> Iterator[TableWriter]:
        try:
            self.__writer = self.__writer or self._new_writer()
            self.__check_previous(self.__writer, Batch(getattr(batch, "previous", "")))
            yield self.__writer
        except FailTuple:
            raise
        except BaseException as error:
            self.__writer = None  # read the table again, because a user may repair it
            if isinstance(error, self.sql.exc.StatementError):
                error.statement = error.code = None  # thousands of rows and a link would hide the reason
            raise

    def __check_previous(self, writer: TableWriter, previous: Batch) -> None:
        context = self.__context
        if previous and context and self.writes_columns() and not writer.has_written(previous):
            report_lost_rows(context, "the database", self.table)

    def cleanup(self) -> None:
        self.engine.dispose()
