"""A connection to ZooKeeper that never waits longer than requested, and reports errors as rainband's own.

It does not rely on kazoo's recipes, states or retries. kazoo's threads only wake ours and deliver results.

kazoo notices a silent server only through pings, which every request postpones. So `wait` leaves such a server itself.
"""

from __future__ import annotations

import contextlib
import logging
import re
import socket
import ssl
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from math import inf
from typing import Any, NamedTuple

import msgspec
from kazoo import exceptions as zk
from kazoo.client import KazooClient
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.states import KazooState, KeeperState
from kazoo.retry import KazooRetry
from kazoo.security import Permissions, make_digest_acl

from rainband.core.clock import Clock
from rainband.errors import ClusterUnavailable, NotAllowed, StoreError, UsageError

SCHEME = "zookeeper://"
LABEL = r"[A-Za-z0-9_-]{1,63}"
SERVER = re.compile(rf"(\[[0-9A-Fa-f:.]+\]|{LABEL}(?:\.{LABEL})*\.?):(\d{{1,5}})\Z")
ROOT = re.compile(r"(/[A-Za-z0-9_.-]+)+\Z")
CERTIFICATE_ALERT = re.compile(r"ALERT_(\w*CERTIFICATE\w*|UNKNOWN_CA)")  # as OpenSSL names what a server has sent
CLOSE_S = 0.6
SILENT_S = 1.5  # which leaves a write the time to finish on another server
SLOW_FOR_S = 60.0  # for so long after leaving a server, the next gets twice the time, because all may just be slow
REQUEST_TIMEOUT, THROTTLED = -122, -127
WRITES = Permissions.WRITE | Permissions.CREATE | Permissions.DELETE | Permissions.ADMIN
log = logging.getLogger("rainband.zookeeper")
QUIET = logging.getLogger("rainband.zookeeper.kazoo")
QUIET.setLevel(logging.ERROR)


class ZooKeeperBusy(zk.ZookeeperError):  # type: ignore[misc]
    """The server was too busy to handle our request."""


# kazoo's only thread would end at an unknown error code.
zk.EXCEPTIONS.default_factory = lambda: zk.ZookeeperError
for code in (REQUEST_TIMEOUT, THROTTLED):
    zk.EXCEPTIONS.setdefault(code, ZooKeeperBusy)
LOST = (
    zk.ConnectionLoss, zk.SessionExpiredError, zk.ConnectionClosedError, zk.OperationTimeoutError, KazooTimeoutError,
    zk.SessionMovedError, zk.EXCEPTIONS[REQUEST_TIMEOUT], zk.EXCEPTIONS[THROTTLED],
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class ZooKeeperAddress:
    """The servers in kazoo's form ("host:port,host:port"), and the root node."""

    servers: str
    root: str


@dataclass(frozen=True, slots=True)
class ZooKeeperTls:
    """PEM files: the certificates to trust, and our own certificate and key if the servers require one."""

    ca: str
    cert: str = ""
    key: str = ""

    def options(self) -> dict[str, object]:
        """The options for kazoo."""
        own = {"certfile": self.cert, "keyfile": self.key} if self.cert else {}
        return {"use_ssl": True, "verify_certs": True, "check_hostname": True, "ca": self.ca, **own}


class CertificateRejection(NamedTuple):
    """Which certificate has ended a TLS handshake, and why."""

    message: str
    fix: str


def find_rejection(server: str, error: Exception) -> CertificateRejection | None:
    """Return the rejection behind kazoo's `error` of connecting to `server`, if there is one."""
    cause = error.__context__
    if isinstance(cause, ssl.SSLCertVerificationError):
        message = f"the certificate of ZooKeeper server {server} was rejected: {cause.verify_message.rstrip('.')}"
        fix = "It must be current, name the host in nimbus.state, and be signed by nimbus.zookeeper.ca.file"
        return CertificateRejection(message, fix)
    if isinstance(cause, ssl.SSLError) and (alert := CERTIFICATE_ALERT.search(cause.reason or "")):
        message = f"ZooKeeper server {server} rejected our client certificate: {alert[1].replace('_', ' ').lower()}"
        fix = "Set nimbus.zookeeper.cert.file and nimbus.zookeeper.key.file to one that the server trusts"
        return CertificateRejection(message, fix)
    return None


def parse(url: str) -> ZooKeeperAddress:
    """Parse `zookeeper://host:port[,host:port]/path`. Raises UsageError."""
    servers, slash, path = url.removeprefix(SCHEME).partition("/")
    named = [SERVER.match(server) for server in servers.split(",")]
    sound = all(match is not None and 0 < int(match[2]) < 65536 for match in named)
    dotted = {".", ".."} & set(path.split("/"))
    if not url.startswith(SCHEME) or not sound or ROOT.match(slash + path) is None or dotted:
        shown = url if "@" not in url else f"{SCHEME}...@{url.rpartition('@')[2]}"
        fix = f"Write {SCHEME}HOST:PORT[,HOST:PORT...]/PATH; credentials go into nimbus.zookeeper.auth.file"
        raise UsageError(f"{shown[:200]!r} is not a ZooKeeper address", fix)
    return ZooKeeperAddress(servers, slash + path)


class ZooKeeperConnection:
    """Connects to `place` in the background. Thread-safe.

    Calls `lost` on kazoo's thread when the session has ended. `session_s` is granted by the server, and 0 until known.
    """

    def __init__(
        self,
        place: ZooKeeperAddress,
        credentials: str,
        session_s: float,
        clock: Clock,
        lost: Callable[[], None],
        tls: ZooKeeperTls | None = None,
    ) -> None:
        user, _, password = credentials.partition(":")
        if not user or not password:
            raise NotAllowed("the ZooKeeper credentials are not of the form user:password")
        self.place = place
        self.clock = clock
        self.session_s = 0.0
        self._lost = lost
        self._closed = False
        self._acl = [make_digest_acl(user, password, all=True)]
        self._client = KazooClient(
            place.servers,
            timeout=session_s,
            default_acl=self._acl,
            auth_data=[("digest", credentials)],
            connection_retry=KazooRetry(max_tries=-1, delay=0.1, backoff=2, max_jitter=0.2, max_delay=1.0),
            command_retry=KazooRetry(max_tries=0),
            logger=QUIET,
            **(tls.options() if tls is not None else {}),
        )
        self._server: tuple[object, ...] = ()  # in kazoo's form: host, address and port
        self._unanswered_since = inf
        self._left_at = -inf
        self._rejections: dict[str, CertificateRejection] = {}  # by server, since the last connection
        self._note_session()
        self._watch_servers()
        self._client.add_listener(self._hear)
        self._client.start_async()

    def _note_session(self) -> None:
        """Find out the session timeout that the server grants. kazoo tells only its own connection loop (two thirds, in
        ms).

        Also reset the last transaction id, so that servers with older data accept us. Otherwise we would never find out
        that their data was wiped. Data that must be current is read after a sync.
        """
        connection = self._client._connection
        connect = connection._connect

        def noting(*arguments: Any) -> tuple[float, float]:
            self._client.last_zxid = 0
            try:
                read_ms, connect_ms = connect(*arguments)
            except Exception as error:
                self._note_failure(f"{arguments[0]}:{arguments[-1]}", error)
                raise
            self._rejections = {}
            self.session_s = read_ms * 1.5 / 1000
            self._server, self._unanswered_since = arguments, inf
            return read_ms, connect_ms

        connection._connect = noting

    def _note_failure(self, server: str, error: Exception) -> None:
        """Remember a rejected certificate, which kazoo takes for a dropped connection."""
        if rejection := find_rejection(server, error):
            if self._rejections.get(server) != rejection:
                log.warning("%s. %s", *rejection)
            self._rejections = {**self._rejections, server: rejection}

    def _watch_servers(self) -> None:
        """Note each answer, and keep kazoo from spending the whole session on connecting to a silent server."""
        connection, handler = self._client._connection, self._client.handler
        read, list_servers = connection._read_socket, connection._expand_client_hosts
        connect = handler.create_connection

        def read_answer(timeout_s: float) -> object:
            self._unanswered_since = inf
            return read(timeout_s)

        def connect_briefly(*arguments: Any, timeout: float, **options: Any) -> object:
            return connect(*arguments, timeout=max(SILENT_S, timeout / 3), **options)

        connection._read_socket, handler.create_connection = read_answer, connect_briefly
        connection._expand_client_hosts = lambda: sorted(list_servers(), key=lambda server: server == self._server)

    def _leave_server(self, now: float) -> None:
        """kazoo then fails the open requests with ConnectionLoss, and continues the session on the next server."""
        self._unanswered_since, self._left_at = inf, now
        if (open_socket := self._client._connection._socket) is not None:
            log.warning("ZooKeeper server %s:%s is not responding; reconnecting", self._server[0], self._server[-1])
            with contextlib.suppress(OSError):
                socket.socket.shutdown(open_socket, socket.SHUT_RDWR)  # below TLS, which only kazoo's thread may use

    @property
    def is_connected(self) -> bool:
        return bool(self._client.connected)

    def _hear(self, state: str) -> None:
        if state == KazooState.LOST:
            self._lost()

    def path(self, *parts: str) -> str:
        """The path of a node under the root."""
        return "/".join((self.place.root, *parts))

    # Calls: the first part sends, and `wait` returns the result, so that many can run at once.

    def up(self, until: float) -> KazooClient:
        """The client, when it is connected. Raises KazooTimeoutError at monotonic time `until`.

        Never send before that. kazoo would queue the requests while ZooKeeper is away, and send them all later. After
        some hundred of them, further calls would block until then.
        """
        client = self._client
        if self._closed:
            raise zk.ConnectionClosedError("closed")
        if not client._live.wait(max(0.0, until - self.clock.now())):
            raise zk.AuthFailedError if client._state == KeeperState.AUTH_FAILED else KazooTimeoutError("not connected")
        return client

    def ask(self, *parts: str, until: float) -> Any:
        return self.up(until).get_async(self.path(*parts))

    def wait(self, result: Any, until: float) -> Any:
        """The result of a call. Raises the error of the call, or KazooTimeoutError at monotonic time `until`."""
        while not result.ready() and self._server and self._client.connected and (now := self.clock.now()) < until:
            self._unanswered_since = since = min(self._unanswered_since, now)
            patience_s = 2 * SILENT_S if now < self._left_at + SLOW_FOR_S else SILENT_S
            leave_at = since + min(patience_s, self.session_s / 2)
            if now >= leave_at:
                self._leave_server(now)
                break
            result.wait(min(until, leave_at) - now)
        if result.ready():
            self._unanswered_since = inf
        return result.get(timeout=max(0.0, until - self.clock.now()))

    def get(self, *parts: str, until: float) -> tuple[bytes, int]:
        """The content and version of a node."""
        data, stat = self.wait(self.ask(*parts, until=until), until)
        return data, int(stat.version)

    def get_held(self, *parts: str, until: float) -> tuple[bytes, bool]:
        """The content of a node, and whether it is ephemeral."""
        data, stat = self.wait(self.ask(*parts, until=until), until)
        return data, bool(stat.ephemeralOwner)

    def get_synced(self, *parts: str, until: float) -> tuple[bytes, int]:
        """Like `get`, but includes everything that was written before this call."""
        self.wait(self.up(until).sync_async(self.place.root), until)
        return self.get(*parts, until=until)

    def children(self, *parts: str, until: float, watch: Callable[[object], None] | None = None) -> list[str]:
        found: list[str] = self.wait(self.up(until).get_children_async(self.path(*parts), watch=watch), until)
        return found

    def create(self, *parts: str, data: bytes, until: float, candidate: bool = False) -> None:
        """Create a node. The node of a candidate is ephemeral and sequential."""
        made = self.up(until).create_async(
            self.path(*parts), data, acl=self._acl, ephemeral=candidate, sequence=candidate
        )
        self.wait(made, until)

    def set(self, *parts: str, data: bytes, until: float) -> None:
        self.wait(self.up(until).set_async(self.path(*parts), data), until)

    def delete(self, *parts: str) -> Any:
        return self._client.delete_async(self.path(*parts))

    def make_root(self, until: float) -> None:
        """Create the root and its parents. Existing ones are unchanged, even if we may not create any."""
        names = self.place.root.split("/")
        for depth in range(2, len(names) + 1):
            path = "/".join(names[:depth])
            try:
                self.wait(self.up(until).create_async(path, b"", acl=self._acl), until)
            except zk.NodeExistsError:
                continue
            except zk.NoAuthError:
                try:
                    if self.wait(self.up(until).exists_async(path), until) is not None:
                        continue
                except zk.NoAuthError:  # newer servers say this of a node that exists, but that we may not read
                    continue
                what = f"these credentials may not create {path} in ZooKeeper"
                fix = f"Ask an administrator for {self.place.root} with all rights for digest:{self._acl[0].id.id}"
                if parent := path.rpartition("/")[0]:
                    fix += (
                        f". If clusters share {parent}, create that shared parent first, with the right to create "
                        "children for each: a parent that Nimbus creates is private"
                    )
                raise NotAllowed(what, fix) from None

    def check_acl(self, until: float) -> None:
        """Raises NotAllowed if anyone may write to the root."""
        acls, _ = self.wait(self.up(until).get_acls_async(self.place.root), until)
        if any(acl.id.scheme == "world" and acl.perms & WRITES for acl in acls):
            fix = "Set an ACL on it, or choose a path that does not exist yet"
            raise NotAllowed(f"anyone may write to {self.place.root} in ZooKeeper", fix)

    def batch(self) -> ZooKeeperTransaction:
        return ZooKeeperTransaction(self, self._client.transaction(), self._acl)

    def pause(self, until: float) -> None:
        """Give the connection time to return. Raises KazooTimeoutError if no time is left."""
        left = until - self.clock.now()
        if left <= 0 or self._closed:
            raise KazooTimeoutError("timed out")
        self._client._live.wait(min(left, 0.5))
        threading.Event().wait(min(left, 0.02))

    @contextlib.contextmanager
    def guarded(self) -> Iterator[None]:
        """Convert kazoo's errors to ours."""
        place = self.place
        try:
            yield
        except zk.NoAuthError as error:
            fix = "Give every Nimbus the same credentials"
            where = error.args[0] if error.args else place.root
            raise NotAllowed(f"{where} in ZooKeeper belongs to other credentials", fix) from None
        except zk.AuthFailedError:
            raise NotAllowed("ZooKeeper refused the credentials") from None
        except LOST as error:
            if rejection := next(iter(self._rejections.values()), None):
                raise ClusterUnavailable(f"state store unavailable: {rejection.message}", rejection.fix) from None
            raise unavailable(f"ZooKeeper at {place.servers} is not responding ({type(error).__name__})") from None
        except zk.KazooException as error:
            raise StoreError(f"ZooKeeper at {place.servers}: {type(error).__name__} {error}") from None
        except msgspec.DecodeError as error:
            raise StoreError(f"{place.root} in ZooKeeper has data that rainband did not write: {error}") from None

    def close(self) -> None:
        if self._closed:
            return
        self._closed = True
        # kazoo waits for its connection, which may wait for a server that does not exist.
        ending = threading.Thread(target=self._end, name="zookeeper-end", daemon=True)
        ending.start()
        ending.join(CLOSE_S)

    def _end(self) -> None:
        with contextlib.suppress(Exception):
            self._client.stop()
            self._client.close()


class ZooKeeperTransaction:
    """A ZooKeeper transaction, which makes all of its changes or none."""

    def __init__(self, connection: ZooKeeperConnection, transaction: Any, acl: Sequence[object]) -> None:
        self._connection = connection
        self._transaction = transaction
        self._acl = acl

    def create(self, *parts: str, data: bytes) -> None:
        self._transaction.create(self._connection.path(*parts), data, acl=self._acl)

    def set(self, *parts: str, data: bytes, version: int = -1) -> None:
        """Set a node, only if it has this `version` (-1: any)."""
        self._transaction.set_data(self._connection.path(*parts), data, version=version)

    def delete(self, *parts: str) -> None:
        self._transaction.delete(self._connection.path(*parts))

    def check(self, *parts: str, version: int = -1) -> None:
        """Commit only if this node exists, with this `version` (-1: any)."""
        self._transaction.check(self._connection.path(*parts), version)

    def commit(self, until: float) -> Exception | None:
        """Returns None if it was accepted, or else the reason, and then nothing was changed. Raises one of LOST if that
        is not known.
        """
        self._connection.up(until)
        results = self._connection.wait(self._transaction.commit_async(), until)
        reasons = [result for result in results if isinstance(result, Exception)]
        for operation, result in zip(self._transaction.operations, results, strict=False):
            if isinstance(result, Exception):
                result.args = (operation.path,)
        real = [reason for reason in reasons if not isinstance(reason, (zk.RolledBackError, zk.RuntimeInconsistency))]
        return next(iter([*real, *reasons]), None)


def unavailable(reason: str) -> ClusterUnavailable:
    """The error for a store that does not answer."""
    return ClusterUnavailable(
        f"state store unavailable: {reason}", "Topologies keep running; try again when ZooKeeper is back"
    )
