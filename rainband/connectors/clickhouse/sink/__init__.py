"""`ClickHouseSink` inserts each batch into a table of ClickHouse, with the batch's name as the token of the insert."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from operator import attrgetter
from typing import override
from uuid import uuid4

from rainband import Batch, FailTuple, RainbandError, TopologyContext, Tuple, UsageError
from rainband.connectors.addresses import Address, checked_names
from rainband.connectors.clickhouse.connection import CLICKHOUSE, ClickHouseConnection, ServerError
from rainband.connectors.clickhouse.sink.failed_views import FailedViews, is_from_view
from rainband.connectors.clickhouse.sink.repeats import Turn, Window, begin
from rainband.connectors.clickhouse.sink.table import COPY, Table
from rainband.formats.plain import Columns
from rainband.sinks.keys import field_names
from rainband.sinks.refused_rows import encode_batch, find_refused
from rainband.sinks.table_sink import TableSink

# What constraints and the expressions of columns say about a value.
ABOUT_ROW = re.compile(
    r"VIOLATED_CONSTRAINT|CANNOT_(PARSE|CONVERT|INSERT_NULL).*|.*(OVERFLOW|OUT_OF_(RANGE|BOUND)).*|BAD_ARGUMENTS"
    r"|ILLEGAL_DIVISION|INCORRECT_DATA|FUNCTION_THROW_IF.*|SIZES_OF_ARRAYS.*|TOO_LARGE_STRING_SIZE|UNKNOWN_ELEMENT.*"
)
# These blame a value only if a function raises them, because a truncated request can cause some of them too.
ABOUT_ARGUMENT = re.compile(
    r"ATTEMPT_TO_READ_AFTER_EOF|CANNOT_READ_(ALL_DATA|\w+_FROM_TEXT)|UNEXPECTED_DATA_AFTER_PARSED_VALUE|UNICODE_ERROR"
    r"|CANNOT_(COMPILE_REGEXP|FORMAT_DATETIME|NORMALIZE_STRING|PRINT.*)|TOO_LARGE_ARRAY_SIZE|TOO_DEEP_RECURSION"
    r"|ZERO_ARRAY_OR_TUPLE_INDEX|ILLEGAL_(INDEX|TYPE_OF_ARGUMENT)|TYPE_MISMATCH|NO_COMMON_TYPE|SIZE_OF_FIXED_STRING.*"
    r"|SYNTAX_ERROR|OPENSSL_ERROR"
)


class ClickHouseSink(TableSink):
    """Inserts each tuple into a ClickHouse `table`, matching fields to columns by name.

    Each row is written exactly once if the table has a deduplication window. If it has none, the sink warns you. With
    `key`, the table must be a ReplacingMergeTree, and a tuple replaces the row with the same key. It deletes that row
    instead if its fields match `delete_if`, such as `{"op": "delete"}`, and all rows if they match `truncate_if`.

    `url` has the form `clickhouse://user:password@host/database`. Alternatively, `secret` names a secret that contains
    the URL. `clickhouses://` connects over TLS, using the certificate files in `tls`. With `owns_table=True`, a new
    topology empties the table first. With `owns_table=False`, its rows stay. A sink with `delete_if` needs
    one of the two to start on a table that already contains rows.
    """

    _store = "ClickHouse"
    allows_at_least_once = True
    _write_gap_s = 0.25  # each insert makes a part, which the server has to merge
    delivery_guarantee = "each row is written exactly once, unless the sink reports that its table cannot do that"
    _stored: tuple[str, ...] = ()  # the tokens of those inserts of an unfinished batch that have succeeded
    _commits_atomically = True

    def __init__(
        self,
        table: str,
        *,
        url: str = "",
        secret: str = "",
        key: Sequence[str] = (),
        delete_if: Mapping[str, object] | None = None,
        tls: Mapping[str, str] | None = None,
        owns_table: bool | None = None,
        truncate_if: Mapping[str, object] | None = None,
    ) -> None:
        (self.table,) = checked_names("ClickHouseSink", "table", [table])
        self.address = Address("ClickHouseSink", CLICKHOUSE, url, secret, tls)
        self._set_table_options("ClickHouseSink", field_names(key), delete_if, truncate_if, owns_table)
        self._clickhouse: ClickHouseConnection | None = None
        self._said: set[str] = set()
        self._refused = ""  # the last batch of which the server has stored nothing, because it refused a row

    def writes_to(self) -> Sequence[str]:
        return self.table, "ClickHouse", self.address.url, self.address.secret

    def prepare(self, context: TopologyContext) -> None:
        self.address.check(context)
        self.context = context
        self._start_table(context)

    def write(self, tups: Sequence[Tuple], batch: Batch) -> None:
        field_lists = list(dict.fromkeys(map(attrgetter("fields"), tups)))
        truncates, tups = self._deletions.after_truncation(tups)
        with self._connected() as clickhouse:
            # The table is read for each batch, because the server would convert values for a changed column.
            table = Table(clickhouse, self.key, self._deletions, field_lists)
            inserts = encode_batch(tups, table.inserts)
            window = Window(clickhouse, table.about, is_versioned=bool(table.version))
            if window.flaws:  # no token would drop the repeat of partitions that were stored before a refused row
                table.store_partitions_together()
            for flaw in set(window.flaws) - self._said:
                self._said.add(flaw)
                self.context.report_notice(f"After a failure, rows may be written twice to '{self.table}': {flaw}")
            on_loss = partial(self._report_lost_rows, self.context)
            if (turn := begin(batch, window, table.settings, on_loss)) is None:
                return
            # A view that has failed may have been dropped since.
            views = FailedViews(window, batch) if window.has_views or turn.may_be_twice else None
            if views is not None:
                views.check()
            if len(inserts) > 1:  # a batch must not come again without a row that was stored
                self._refuse_bad_rows(table, tups, batch)
            if truncates:
                table.delete_all(turn.stamp)
            try:
                for number, columns in enumerate(inserts):
                    token = f"{batch}/{number}"
                    if token not in self._stored or turn.may_be_lost:
                        self._insert(table, columns, token, turn, window)
                        self._stored += (token,)
            except ServerError as error:
                if _reason_of(error) and not is_from_view(error):
                    self._refuse_bad_rows(table, tups, batch)
                self._refused = ""
                if views is not None and window.flaws and is_from_view(error):
                    raise views.note(error, table.settings) from None
                raise
        self._stored = ()
        rows = f"{len(tups):,} rows for '{self.table}' or its views"
        if views is not None and views.copies:
            problem = f"{rows} may appear {views.copies + 1} times, because they were sent again after a view failed"
            self.context.report_error(RainbandError(problem, "Delete the extra copies"))
            self.context.report_degraded(problem)
        elif batch != self._refused:
            self._report_doubts(rows, table, turn, window)

    def _insert(self, table: Table, columns: Columns, token: str, turn: Turn, window: Window) -> None:
        if table.version and not window.has_views:  # a repeat does no harm, so nothing need depend on its token
            token = uuid4().hex
        table.insert(str(table.clickhouse.place), columns, turn.stamp, insert_deduplication_token=token)
        if turn.may_be_lost and window.parts and table.keeps_rows and not window.has_views:
            table.insert_missing(columns, turn.parts, insert_deduplication_token=f"{token}-missing")

    def _report_doubts(self, rows: str, table: Table, turn: Turn, window: Window) -> None:
        if turn.may_be_twice:
            problem = f"{rows} may be duplicated, because they were sent again after a failure"
            fix = "; ".join(window.flaws) or "ClickHouse may have forgotten their token. Raise its deduplication window"
            self.context.report_error(RainbandError(problem, fix))
            self.context.report_degraded(problem)
        elif turn.may_be_lost and (window.has_views or not (table.keeps_rows or table.version)):
            problem = f"{rows} were sent while ClickHouse went down, and in rare cases it then drops them"
            self.context.report_error(RainbandError(problem, "Check whether the rows from that period are present"))

    def _refuse_bad_rows(self, table: Table, tups: Sequence[Tuple], batch: Batch) -> None:
        """Finds them in a temporary copy of the table, so that the other rows remain one insert."""
        with table.copy(table.trial_engine) as session:

            def attempt(some: Sequence[Tuple]) -> None:
                for columns in table.inserts(some):
                    table.insert(COPY, columns, 1, session_id=session)

            refused = find_refused(tups, attempt, _reason_of)
        if refused:
            self._refused = batch
            raise FailTuple("ClickHouse refuses it", tups=refused)

    def cleanup(self) -> None:
        if self._clickhouse is not None:
            self._clickhouse.close()
            self._clickhouse = None

    @property
    @override
    def _table_name(self) -> str:
        return self.table

    def _table_has_rows(self) -> bool:
        with self._connected() as clickhouse:
            return bool(clickhouse.rows(f"SELECT 1 FROM {clickhouse.place} LIMIT 1"))

    def _empty_table(self) -> None:
        with self._connected() as clickhouse:
            clickhouse.run(f"TRUNCATE TABLE {clickhouse.place}")

    @contextmanager
    def _connected(self) -> Iterator[ClickHouseConnection]:
        try:
            self._clickhouse = self._clickhouse or ClickHouseConnection(self.address.server(self.context), self.table)
            yield self._clickhouse
        except ConnectionError, UsageError:  # a user without rights sees no table
            self.cleanup()
            raise


def _reason_of(error: Exception) -> str | None:
    if not isinstance(error, ServerError):
        return None
    is_from_function = "while executing 'FUNCTION" in str(error)
    if ABOUT_ROW.fullmatch(error.name) or (is_from_function and ABOUT_ARGUMENT.fullmatch(error.name)):
        return re.sub(r" for table \S+ \(\S+\)| at row \d+", "", str(error))
    return None
