"""Runs the statements of a steady batch directly on libpq, because SQLAlchemy and psycopg would double their CPU.

The statements are sent in pipeline mode, and the server makes the checks between them. So a batch usually takes one
round trip. After an error the server skips the remaining statements, including the COMMIT.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache
from select import POLLIN, POLLOUT, poll
from typing import Any

from psycopg import DatabaseError, Error, Pipeline
from psycopg.pq import ExecStatus, TransactionStatus
from sqlalchemy import Connection

# Plain SQL can only fail a transaction by a side effect such as this cast. The text appears in the server's log.
REQUIRE = (
    "SELECT CASE WHEN {} THEN '1' "
    "ELSE 'harmless: rainband found a table changed, and will write this batch again' END::int"
)
BUFFERED_BYTES_MAX = 1 << 16  # larger statements are sent at once, so that a large batch is not held in memory twice
SUCCESSES = (ExecStatus.COMMAND_OK, ExecStatus.TUPLES_OK)


@lru_cache(256)
def _command_of(statement: str, parameter_count: int, encoding: str) -> bytes:
    """The statement as libpq takes it, with numbered placeholders."""
    return (statement % tuple([f"${at + 1}" for at in range(parameter_count)])).encode(encoding)


class Result:
    """The result of a statement that was sent. Reading it waits for the server."""

    def __init__(self, connection: LibpqConnection) -> None:
        self.connection = connection
        self.answer: Any = None

    @property
    def rowcount(self) -> int | None:
        self.connection.wait()
        count: int | None = self.answer.command_tuples
        return count

    def scalar(self) -> str | None:
        self.connection.wait()
        return self.answer.get_value(0, 0).decode(self.connection.encoding) if self.answer.ntuples else None


class LibpqConnection:
    """The part of SQLAlchemy's Connection that `TableWriter.try_write` uses. Parameters and results are text.

    The error of a statement may be raised by a later call, at the latest by `commit`.
    """

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        driver: Any = connection.connection.driver_connection
        self.libpq = driver.pgconn
        self.encoding: str = driver.info.encoding
        self.has_pipeline = Pipeline.is_supported()  # since libpq 14
        self.in_flight: list[Result] = []

    def exec_driver_sql(self, statement: str, parameters: Sequence[object] = ()) -> Result:
        if not self.in_flight and self.libpq.transaction_status == TransactionStatus.IDLE:
            self._send(b"BEGIN", [])
        values = [str(value).encode(self.encoding) for value in parameters]
        result = self._send(_command_of(statement, len(values), self.encoding), values)
        if self.in_flight and sum(map(len, values)) > BUFFERED_BYTES_MAX:
            self._flush()
        return result

    def require_one_row(self, update: str, parameters: Sequence[object]) -> None:
        """Run an UPDATE, and fail the transaction unless it changes exactly one row."""
        check = REQUIRE.format("count(*) = 1")
        self.exec_driver_sql(f"WITH changed AS ({update} RETURNING 1) {check} FROM changed", parameters)

    def require_result(self, query: str, parameters: Sequence[object], expected: object) -> None:
        """Fail the transaction unless the query returns this one value."""
        self.exec_driver_sql(REQUIRE.format(f"({query}) = %s"), (*parameters, expected))

    def commit(self) -> None:
        self._send(b"COMMIT", [])
        self.wait()

    def wait(self) -> None:
        """Receive the results of all statements in flight. Raises psycopg's Error if one has failed."""
        if not self.in_flight:
            return
        results, self.in_flight = self.in_flight, []
        self.libpq.pipeline_sync()
        self._flush()
        for result in results:
            result.answer = self._receive()
            self._receive()  # the None that ends the results of each statement
        self._receive()  # the answer to the sync
        self.libpq.exit_pipeline_mode()
        for result in results:
            self._check(result)

    def close(self) -> None:
        """The pool rolls back. It would log an error if it found the connection broken."""
        with suppress(Error):
            self.wait()
        is_broken = self.libpq.transaction_status == TransactionStatus.UNKNOWN
        if is_broken or (self.has_pipeline and self.libpq.pipeline_status):
            self.connection.invalidate()
        self.connection.close()

    def _send(self, command: bytes, values: list[bytes]) -> Result:
        result = Result(self)
        if not self.has_pipeline:
            result.answer = self.libpq.exec_params(command, values)
            self._check(result)
            return result
        if not self.in_flight:
            self.libpq.enter_pipeline_mode()
        self.libpq.send_query_params(command, values)
        self.in_flight.append(result)
        return result

    def _flush(self) -> None:
        """Send all that libpq has buffered. It also reads, because the server may be blocked by its own output."""
        while self.libpq.flush():
            self._poll(POLLIN | POLLOUT)

    def _receive(self) -> Any:
        # A `get_result` that has to wait would hold the GIL.
        while self.libpq.is_busy():
            self._poll(POLLIN)
        return self.libpq.get_result()

    def _poll(self, events: int) -> None:
        waiting = poll()
        waiting.register(self.libpq.socket, events)
        waiting.poll()
        self.libpq.consume_input()

    def _check(self, result: Result) -> None:
        if result.answer is None:
            raise DatabaseError("the connection is lost")
        if result.answer.status not in SUCCESSES:
            raise DatabaseError(result.answer.error_message.decode(self.encoding, "replace"))
