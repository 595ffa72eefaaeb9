"""The arguments `url`, `secret` and `tls`, and others that several connectors check in the same way."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import unquote, urlsplit

from rainband import TopologyContext, UsageError
from rainband.core.tls_urls import find_tls_options, refuse_tls_options, split_scheme
from rainband.errors.extras import missing_extra
from rainband.errors.kinds import with_reason

if TYPE_CHECKING:
    from ssl import SSLContext

TIMEOUT_S = 10
URL = re.compile(
    r"(?P<scheme>\w*)[^:]*://(?:[^:/]*(?::[^@]*)?@)?(?P<host>[^/?]*?)(?::(?P<port>\d+))?(?P<path>/[^?]*)?(?:\?|$)"
)
# Several hosts, behind a login or in a URL without one. A comma in a password does not count.
SEVERAL_HOSTS = re.compile(
    r"(?:postgres|nats|tls|stomp|pulsar|redis[\w+]*\+sentinel)[\w+]*://"
    r"(?:[^@/]*@|(?![^?]*@|[^/]*@))(?P<hosts>[^/?@]*,[^/?@]*)(?:[/?]|$)"
)
NATS_LOGIN = re.compile(r"((?:nats|tls)://)([^@/]*@)?")
HOST_AND_PORT = re.compile(r"(?:\[(?P<ipv6>[^\]]+)\]|(?P<name>[^\[\]:]*))(?::(?P<port>[0-9]{1,5}))?")
TLS_FILES = {"ca", "cert", "key"}
# What may follow a + in a scheme, apart from TLS: ActiveMQ's transports, and the names of SQLAlchemy's drivers.
SUFFIXES = {
    "clickhouse": {"http", "connect", "native", "asynch"},
    "mqtt": {"tcp", "nio"},
    "mysql": {"pymysql", "mysqldb", "mysqlconnector", "mariadbconnector", "aiomysql", "asyncmy", "cymysql", "pyodbc"},
    "postgresql": {"psycopg", "psycopg_async", "psycopg2", "psycopg2cffi", "asyncpg", "aiopg", "pg8000", "pygresql"},
    "redis": {"sentinel"},
    "stomp": {"tcp", "nio"},
}
WITHOUT_TLS_SCHEME = ("mysql", "postgresql")  # options turn it on
PASSES_TLS_OPTIONS = ("http", "https", "ws", "wss", "rediss")  # to the server, or to a client that applies them


class System(NamedTuple):
    """A kind of server. Its last scheme is the one with TLS, if any. `module` is its client, which `extra` installs."""

    name: str
    schemes: tuple[str, ...]
    module: str
    extra: str


class Host(NamedTuple):
    """One of several hosts in a URL. `text` is how the URL spells it, and `port` is "" for the default."""

    text: str
    name: str
    port: str


HTTP = System("the server", ("http", "https"), "httpx", "http")
MQTT = System("the MQTT broker", ("mqtt", "mqtts"), "paho", "mqtt")
POSTGRES = System("PostgreSQL", ("postgresql", "postgres"), "psycopg", "postgres")
RABBITMQ = System("RabbitMQ", ("amqp", "amqps"), "pika", "rabbitmq")
REDIS = System("Redis", ("redis", "unix", "rediss"), "redis", "redis")
STOMP = System("the STOMP broker", ("stomp", "stomps"), "stomp", "stomp")
WEBSOCKET = System("the WebSocket server", ("ws", "wss"), "websockets", "websocket")


def check_url_or_secret(who: str, url: str, secret: str, example: str) -> None:
    """Raise UsageError unless exactly one of them is given. The fix shows the `example` URL."""
    if bool(url) == bool(secret):
        error = UsageError(f"{who} needs either url= or secret=", f'Write url="{example}"')
        raise with_reason(error, "no_url", example=example)


class Address:
    """Where the connector `who` finds its server: at `url`, or at the URL in `secret`. Raises UsageError."""

    def __init__(self, who: str, system: System, url: str, secret: str, tls: Mapping[str, str] | None = None) -> None:
        check_url_or_secret(who, url, secret, f"{system.schemes[0]}://HOST:PORT")
        if isinstance(url, list | tuple):
            url = ",".join(url)
        self.who = who
        self.system = system
        self.url = url
        self.secret = secret
        self.tls = tls_files(who, tls)
        if url:
            Server(self, url)

    def place(self) -> dict[str, str | list[str]]:
        """For `Source.reads_from`."""
        return {"system": self.system.name.removeprefix("the "), **place_of(self.url, self.secret)}

    def check(self, context: TopologyContext) -> None:
        """Raises UsageError if the client or the secret is missing on this host."""
        if find_spec(self.system.module) is None:
            raise missing_extra(self.who, self.system.module, self.system.extra)
        self.server(context)

    def server(self, context: TopologyContext) -> Server:
        """Call it for each connection, so that a changed password counts."""
        return Server(self, self.url or context.secret(self.secret))


class Server:
    """An address whose URL is known. No error quotes more of it than host and port."""

    def __init__(self, address: Address, url: str) -> None:
        who, schemes = address.who, address.system.schemes
        scheme, _, rest = merge_nats_urls(url.strip()).partition("://")
        scheme, suffixes, asks_for_tls = split_scheme(scheme)
        has_tls_scheme = schemes[0] not in WITHOUT_TLS_SCHEME
        if asks_for_tls and has_tls_scheme and scheme == schemes[0]:
            scheme = schemes[-1]
        self.has_sentinels = "sentinel" in suffixes
        self.url = f"{scheme}://{rest}"
        fix = f"Use the form {schemes[0]}://user:password@host:port, and an @, / or # in a password as %40, %2F or %23"
        if re.match(r"[^/?]*/?,\s*\w+://", rest):
            fix = "Only PostgreSQL, NATS, Pulsar, STOMP and Redis Sentinel take several hosts, as in user:password@a,b"
            raise UsageError(f"{who} cannot combine its URLs", fix)
        try:
            without_hosts, hosts = split_hosts(f"{scheme}+sentinel://{rest}" if self.has_sentinels else self.url)
            self.parts = urlsplit(without_hosts)
            self.port = self.parts.port
        except ValueError:
            scheme = ""
        if scheme not in schemes or not rest or self.parts.netloc.count("@") > 1:
            raise UsageError(f"{who} cannot parse its URL", fix)
        self.hosts = hosts
        where = ",".join([host.text for host in hosts]) or self.parts.netloc.rpartition("@")[2]
        self.name = f"{address.system.name} at {where or 'its socket'}"
        self.has_tls = scheme == schemes[-1] if has_tls_scheme else asks_for_tls
        self.tls = address.tls
        if unknown := [suffix for suffix in suffixes if suffix not in SUFFIXES.get(schemes[0], ())]:
            problem = f"{who} does not support the +{unknown[0]:.20} in its URL"
            raise UsageError(problem, f"Write {schemes[0]}://, or {schemes[0]}+ssl:// for TLS")
        if has_tls_scheme:
            self._check_tls(address, scheme, asks_for_tls)

    def _check_tls(self, address: Address, scheme: str, asks_for_tls: bool) -> None:
        """Raise UsageError if the address says anything about TLS that a connection would ignore."""
        who = address.who
        suffix = "+sentinel://" if self.has_sentinels else "://"
        tls_scheme = address.system.schemes[-1] + suffix
        if self.tls and not self.has_tls:
            raise UsageError(f"{who} has tls=, but {scheme}{suffix} is not encrypted", f"Write {tls_scheme}")
        if asks_for_tls and not self.has_tls:
            raise UsageError(f"{who}: its URL asks for TLS, but {scheme}{suffix} has none", f"Write {tls_scheme}")
        if scheme not in PASSES_TLS_OPTIONS:
            fix = f"Remove it. For TLS, write {tls_scheme}, and pass any certificate files as tls="
            refuse_tls_options(who, find_tls_options(self.parts.query), fix, has_tls=self.has_tls)

    def list_hosts(self, default_port: int) -> list[tuple[str, int]]:
        """The name and port of each host in the URL."""
        several = [(host.name, int(host.port or default_port)) for host in self.hosts if host.name]
        return list(dict.fromkeys(several)) or [(self.parts.hostname or "", self.port or default_port)]

    def failure(self, why: object) -> ConnectionError:
        """The error that says in one line what has failed here."""
        return ConnectionError(f"{self.name}: {' '.join(str(why).split()) or type(why).__name__}")

    def other_protocol(self) -> str:
        """What to say when something listens there, but hangs up or answers with nonsense."""
        return f"its response is not valid for {self.parts.scheme}://. Check the port, and whether it uses TLS"

    def tls_context(self) -> SSLContext:
        """It checks the certificate and the name of the server."""
        import ssl

        try:
            context = ssl.create_default_context(cafile=self.tls.get("ca"))
            if "cert" in self.tls:
                context.load_cert_chain(self.tls["cert"], self.tls.get("key"))
        except OSError as error:
            raise UsageError(f"the files in tls={self.tls} cannot be used: {error}") from None
        return context


def merge_nats_urls(url: str) -> str:
    """Turn `nats://a,nats://b`, as NATS's own tools take it, into `nats://a,b`, unless schemes or logins differ."""
    if (first := NATS_LOGIN.match(url)) is None:
        return url
    return re.sub(rf"/?,\s*(?:{re.escape(first[0])}|{first[1]})(?![^/]*@)", ",", url)


def split_hosts(url: str) -> tuple[str, list[Host]]:
    """Take a list of hosts out of a URL, because URL parsers reject it. Other URLs are returned unchanged.

    Raises ValueError for a malformed host.
    """
    if (match := SEVERAL_HOSTS.match(url)) is None:
        return url, []
    hosts = []
    for text in match["hosts"].split(","):
        if (parts := HOST_AND_PORT.fullmatch(text.strip())) is None or int(parts["port"] or 0) > 65535:
            raise ValueError("a host is malformed")
        hosts.append(Host(text, unquote(parts["ipv6"] or parts["name"]), parts["port"] or ""))
    return url[: match.start("hosts")] + url[match.end("hosts") :], hosts


def place_of(url: str, secret: str) -> dict[str, str | list[str]]:
    """Where a URL leads, without its credentials and options. Of a URL in a secret, only the secret's name is known."""
    url = merge_nats_urls(url.strip())
    if (parts := URL.match(url)) is None:
        return {"secret": secret}
    path = (parts["path"] or "/")[1:]
    if parts["scheme"] == "sqlite":
        return {"database": [os.path.normpath(path), os.path.realpath(path)]}
    if several := SEVERAL_HOSTS.match(url):  # the place stays the same while one of its hosts does
        hosts = [re.sub(r":\d+$", "", host.lower()) for host in several["hosts"].split(",")]
        hosts.append(",".join(hosts))  # as 0.9.0 stored it
        return {"host": hosts, "port": re.findall(r":(\d+)(?=,|$)", several["hosts"]), "database": path}
    return {"host": parts["host"].rpartition("@")[2].lower(), "port": parts["port"] or "", "database": path}


def tls_files(who: str, tls: Mapping[str, str] | None) -> dict[str, str]:
    if tls is not None and not (hasattr(tls, "keys") and tls.keys() <= TLS_FILES):
        raise UsageError(f"{who}: tls is {tls!r:.80}", 'Write {"ca": PATH, "cert": PATH, "key": PATH}, or some of them')
    return {name: str(path) for name, path in (tls or {}).items()}


def settings_in(context: TopologyContext, secret: str) -> dict[str, str]:
    """Parse a secret that has one `name=value` setting per line. Returns no settings if `secret` is ""."""
    pairs = [line.partition("=") for line in (context.secret(secret) if secret else "").splitlines()]
    return {name.strip(): value.strip() for name, equals, value in pairs if equals}


def token_headers(context: TopologyContext, secret: str, header: str) -> dict[str, str]:
    """The token in `secret`, if one is named: as the value of `header`, or else as a bearer token."""
    if not secret:
        return {}
    token = context.secret(secret).strip()
    if not (token and token.isascii() and token.isprintable()):  # the client's own error would quote it
        raise UsageError(f"the secret {secret} is not a token", "It must contain one line of ASCII")
    return {header.lower(): token} if header else {"authorization": f"Bearer {token}"}


def checked_names(who: str, argument: str, given: str | Sequence[str]) -> list[str]:
    """An argument that is one name or several."""
    names: list[Any] = list(given) if isinstance(given, list | tuple) else [given]
    if not names or not all(isinstance(name, str) and name for name in names):
        raise UsageError(f"{who}: {argument} is {given!r:.80}", "Use a name, or a list of names")
    return list(dict.fromkeys(names))


def checked_count(who: str, argument: str, given: object, most: int = 2**31 - 1) -> int:
    if type(given) is not int or not 0 < given <= most:
        raise UsageError(f"{who}: {argument} is {given!r:.80}", f"Use a whole number from 1 to {most:,}")
    return given
