"""Asks a server about its binlog. All that differs between MySQL and MariaDB in doing so is here."""

from __future__ import annotations

import re
import struct

from rainband import UsageError
from rainband.connectors.database.mysql_connection import Connection
from rainband.connectors.mysql.source.binlog import Place
from rainband.connectors.mysql.source.gtids import MariaDbGtids, MySqlGtids

NEEDED = {"log_bin": "ON", "binlog_format": "ROW", "binlog_row_image": "FULL", "binlog_row_metadata": "FULL"}
SETTINGS = (*NEEDED, "gtid_mode", "binlog_row_value_options", "log_slave_updates", "log_replica_updates")
SETTINGS += ("lower_case_table_names", "max_binlog_size", "innodb_native_foreign_keys")
COM_BINLOG_DUMP, COM_BINLOG_DUMP_GTID = 0x12, 0x1E


class LogServer:
    """A server's binlog, as seen through a connection for queries. Its methods raise ConnectionError."""

    needed = NEEDED
    status_query = "SHOW MASTER STATUS"
    collations = "COLLATIONS"

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.settings = self._read_settings()

    def _read_settings(self) -> dict[str, str]:
        return dict(self.connection.run(f"SHOW GLOBAL VARIABLES WHERE Variable_name IN {SETTINGS}"))

    def check_settings(self, tables: list[str]) -> None:
        """Raise UsageError unless the log has all changes to these tables."""
        self.settings = settings = self._read_settings()
        name = self.connection.server.name
        if not settings.keys() >= NEEDED.keys():
            raise UsageError(f"{name} is too old for change capture", "Use MySQL 8.0.17 or MariaDB 10.5, or later")
        wrong = [f"{key} = {value}" for key, value in self.needed.items() if settings.get(key) != value]
        if settings.get("binlog_row_value_options"):
            wrong.append("binlog_row_value_options = ''")
        updates = "log_replica_updates" if "log_replica_updates" in settings else "log_slave_updates"
        if settings[updates] != "ON" and self.is_replica():
            wrong.append(f"{updates} = ON")
        if wrong:
            raise UsageError(f"{name} does not log what change capture needs", f"Set {' and '.join(wrong)}")
        only, ignored = self.connection.run(self.status_query)[0][2:4]
        for database, _ in map(self.connection.locate, tables):
            if database in ignored.split(",") or (only and database not in only.split(",")):
                fix = "Change binlog_do_db or binlog_ignore_db"
                raise UsageError(f"{name} leaves the database {database} out of its binlog", fix)

    @property
    def ignores_case(self) -> bool:
        """Whether the names of tables are case-insensitive."""
        return self.settings["lower_case_table_names"] != "0"

    @property
    def logs_cascades(self) -> bool:
        """Whether the log has the rows that a foreign key deletes or updates, as it does since MySQL 9.6."""
        return self.settings.get("innodb_native_foreign_keys") == "OFF"

    def charsets(self) -> dict[int, str]:
        """The character set of each collation id."""
        query = f"SELECT ID, CHARACTER_SET_NAME FROM information_schema.{self.collations} WHERE ID IS NOT NULL"
        return {int(number): charset for number, charset in self.connection.run(query)}

    def end_of_log(self) -> Place:
        """A place behind every transaction that a SELECT has seen."""
        file, offset, *_ = self.connection.run(self.status_query)[0]
        return _place(file, offset)

    def is_replica(self) -> bool:
        raise NotImplementedError

    def may_catch_up(self) -> bool:
        """Whether it was set up as a replica, even if its replication is stopped."""
        return self.is_replica()

    def gtids(self, text: str | None) -> MySqlGtids | MariaDbGtids | None:
        """The stored set, or None if the server lacks some of it. Without `text`, all that a SELECT sees now."""
        raise NotImplementedError

    def shows(self, gtids: str, end: Place) -> bool:
        """Whether a SELECT sees these transactions, which end at `end`. The log is ahead of the tables."""
        raise NotImplementedError

    def dump_command(self, session: Connection, gtids: str, server_id: int, flags: int) -> tuple[int, bytes]:
        """Prepare a session, and return the command that requests all transactions other than `gtids`."""
        raise NotImplementedError


class MySql(LogServer):
    needed = NEEDED | {"gtid_mode": "ON"}

    def __init__(self, connection: Connection, version: tuple[int, ...]) -> None:
        super().__init__(connection)
        self.version = version
        if version >= (8, 2):
            self.status_query = "SHOW BINARY LOG STATUS"

    def is_replica(self) -> bool:
        return bool(self.connection.run("SHOW REPLICA STATUS" if self.version >= (8, 0, 22) else "SHOW SLAVE STATUS"))

    def gtids(self, text: str | None) -> MySqlGtids | None:
        if text is None:
            return MySqlGtids(self.connection.run("SELECT @@global.gtid_executed")[0][0])
        is_of_mysql = not text or ":" in text
        return MySqlGtids(text) if is_of_mysql and self.shows(text, (0, 0)) else None

    def shows(self, gtids: str, end: Place) -> bool:
        return self.connection.run(f"SELECT WAIT_FOR_EXECUTED_GTID_SET('{gtids}', 0.5)") == [["0"]]

    def dump_command(self, session: Connection, gtids: str, server_id: int, flags: int) -> tuple[int, bytes]:
        data = MySqlGtids(gtids).encode()
        return COM_BINLOG_DUMP_GTID, struct.pack("<HIIQI", flags | 4, server_id, 0, 4, len(data)) + data


class MariaDb(LogServer):
    def __init__(self, connection: Connection, version: tuple[int, ...]) -> None:
        super().__init__(connection)
        if version >= (10, 10):  # its newer collations have no id in COLLATIONS
            self.collations = "COLLATION_CHARACTER_SET_APPLICABILITY"

    def is_replica(self) -> bool:
        return any(count != "0" for _, count in self.connection.run("SHOW GLOBAL STATUS LIKE 'Slaves_running'"))

    def may_catch_up(self) -> bool:
        # SHOW SLAVE STATUS needs another privilege. CHANGE MASTER sets this period.
        periods = self.connection.run("SHOW GLOBAL STATUS LIKE 'Slave_heartbeat_period'")
        return self.is_replica() or any(float(period or 0) for _, period in periods)

    def gtids(self, text: str | None) -> MariaDbGtids | None:
        file, offset = self._visible_end()
        visible = MariaDbGtids(self.connection.run(f"SELECT BINLOG_GTID_POS('{file}', {offset})")[0][0])
        if text is None:
            return visible
        return MariaDbGtids(text) if ":" not in text and visible.includes(MariaDbGtids(text)) else None

    def shows(self, gtids: str, end: Place) -> bool:
        return _place(*self._visible_end()) >= end

    def dump_command(self, session: Connection, gtids: str, server_id: int, flags: int) -> tuple[int, bytes]:
        session.run(f"SET @mariadb_slave_capability = 4, @slave_gtid_strict_mode = 1, @slave_connect_state = '{gtids}'")
        return COM_BINLOG_DUMP, struct.pack("<IHI", 4, flags, server_id)

    def _visible_end(self) -> tuple[str, str]:
        self.connection.run("START TRANSACTION WITH CONSISTENT SNAPSHOT")
        (_, file), (_, offset) = self.connection.run("SHOW STATUS LIKE 'binlog_snapshot_%'")
        self.connection.run("COMMIT")
        return file, offset


def log_server(connection: Connection) -> LogServer:
    """The right class for the server behind a connection."""
    version = tuple(map(int, re.findall(r"\d+", connection.version)[:3]))
    return MariaDb(connection, version) if "MariaDB" in connection.version else MySql(connection, version)


def _place(file: str, offset: str) -> Place:
    return int(file.rpartition(".")[2]), int(offset)
