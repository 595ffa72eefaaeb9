"""The address of a database of MongoDB, and a connection to it by pymongo."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from importlib.util import find_spec
from typing import Any
from urllib.parse import unquote

from rainband import TopologyContext, UsageError
from rainband.connectors.addresses import TIMEOUT_S, check_url_or_secret, checked_names, place_of
from rainband.core.tls_urls import OFF, find_tls_options, refuse_tls_options
from rainband.errors.extras import missing_extra

# `Address` cannot read these URLs, which may have several hosts.
URL = re.compile(r"mongodb(\+srv)?://([^@/]*@)?(?P<hosts>[^@/?]+)/(?P<database>[^@/?]+)(\?(?P<options>.*))?")
TLS_SCHEME = re.compile(r"(mongodb(?:\+srv)?)\+(?:ssl|tls)(?=://)")
TLS_FILE_OPTIONS = ("tlscafile", "tlscertificatekeyfile", "tlscertificatekeyfilepassword", "tlscrlfile")
TLS_FLAGS = (
    "tls", "ssl", "tlsinsecure", "tlsallowinvalidcertificates", "tlsallowinvalidhostnames",
    "tlsdisableocspendpointcheck",
)  # fmt: skip
URL_FIX = "Use the form mongodb://user:password@host:port/database, and an @, : or / in a password as %40, %3A or %2F"
TIMEOUTS_S = {"serverSelectionTimeoutMS": TIMEOUT_S, "connectTimeoutMS": TIMEOUT_S, "socketTimeoutMS": 120}


class MongoAddress:
    """Where the connector `who` finds its database: at `url`, or at the URL in `secret`. Raises UsageError."""

    def __init__(self, who: str, url: str, secret: str) -> None:
        check_url_or_secret(who, url, secret, "mongodb://HOST:PORT/DATABASE")
        self.who = who
        self.url = url
        self.secret = secret
        if url:
            self._parsed(url)

    def place(self) -> dict[str, str | list[str]]:
        """For `Source.reads_from`."""
        return {"system": "MongoDB", **place_of(self.url, self.secret)}

    def check(self, context: TopologyContext) -> None:
        """Raises UsageError if the client or the secret is missing on this host."""
        if find_spec("pymongo") is None:
            raise missing_extra(self.who, "pymongo", "mongodb")
        self._parsed(self.url or context.secret(self.secret))

    def connect(self, context: TopologyContext) -> MongoConnection:
        """The secret is read each time, so that a changed password counts."""
        return MongoConnection(self.who, self._parsed(self.url or context.secret(self.secret)))

    def _parsed(self, url: str) -> re.Match[str]:
        url = url.strip()
        if scheme := TLS_SCHEME.match(url):
            url = self._require_tls(scheme[1] + url[scheme.end() :])
        if (found := URL.fullmatch(url)) is None:
            raise UsageError(f"{self.who} cannot parse its URL, or the URL has no database", URL_FIX)
        # pymongo only warns about an unknown option or value, and connects without it.
        ignored = [option for option in find_tls_options(found["options"] or "") if not _is_tls_option(*option)]
        fix = "Write tls=true for TLS, and tlsCAFile=PATH or tlsCertificateKeyFile=PATH for certificates"
        refuse_tls_options(self.who, ignored, fix, has_tls=bool(found[1]))
        return found

    def _require_tls(self, url: str) -> str:
        address, _, query = url.partition("?")
        if any(name.lower() in ("tls", "ssl") and value.lower() in OFF for name, value in find_tls_options(query)):
            raise UsageError(f"{self.who}: its URL both asks for TLS and turns it off", "Remove one of the two")
        return f"{address}?tls=true&{query}".removesuffix("&")


def _is_tls_option(name: str, value: str) -> bool:
    """Whether pymongo applies this option."""
    return name.lower() in TLS_FILE_OPTIONS or (name.lower() in TLS_FLAGS and value in ("true", "false"))


class MongoConnection:
    """It reads from the primary, and only what a majority has confirmed. It connects when it is used."""

    def __init__(self, who: str, url: re.Match[str]) -> None:
        import pymongo
        from bson import CodecOptions, DatetimeConversion
        from pymongo.read_concern import ReadConcern

        self.name = f"MongoDB at {url['hosts']}"
        self.errors = (pymongo.errors.PyMongoError, OSError)
        given = (url["options"] or "").lower()
        timeouts = {name: 1000 * seconds for name, seconds in TIMEOUTS_S.items() if name.lower() not in given}
        try:
            self.client = pymongo.MongoClient(url.string, readPreference="primary", **timeouts)
        except OSError as error:
            raise UsageError(f"{who} cannot use a file named in its URL: {error}") from None
        except (ValueError, pymongo.errors.PyMongoError) as error:  # whose text may quote the password
            raise UsageError(f"{who} cannot use its URL: {type(error).__name__}", URL_FIX) from None
        # With these, every document can be decoded. Otherwise one odd value would fail its whole batch for ever.
        self.codec = CodecOptions(
            tz_aware=True,
            datetime_conversion=DatetimeConversion.DATETIME_AUTO,
            unicode_decode_error_handler="surrogateescape",
        )
        self.database = self.client.get_database(
            unquote(url["database"]),
            self.codec,
            write_concern=pymongo.WriteConcern("majority"),
            read_concern=ReadConcern("majority"),
        )

    def run(self, command: dict[str, Any], session: Any = None) -> Any:
        return self.database.command(command, codec_options=self.codec, session=session)

    def collections(self, names: Sequence[str]) -> dict[str, Any]:
        """What the server says about those that exist."""
        found = self.database.list_collections(filter={"name": {"$in": list(names)}})
        return {each["name"]: each for each in found}

    def check_replica_set(self) -> Any:
        """Returns the server's greeting. Raises ConnectionError if it has no oplog and no transactions."""
        hello = self.run({"hello": 1})
        if "setName" not in hello and hello.get("msg") != "isdbgrid":
            raise self.failure("it is not a replica set. Start it with --replSet, and run rs.initiate() once")
        return hello

    def failure(self, why: object) -> ConnectionError:
        """The error that says in one line what has failed here."""
        text = re.split(r", full error:|, Timeout:| \(configured timeouts", str(why))[0]
        return ConnectionError(f"{self.name}: {' '.join(text.split())[:500] or type(why).__name__}")

    @contextmanager
    def asking(self) -> Iterator[None]:
        """Turns the errors of pymongo into ConnectionError."""
        try:
            yield
        except self.errors as error:
            raise error if type(error) is ConnectionError else self.failure(error) from None

    def close(self) -> None:
        self.client.close()


def collection_names(who: str, given: str | Sequence[str]) -> list[str]:
    names = checked_names(who, "collection", given)
    if any("$" in name or "\0" in name or name.startswith("system.") for name in names):
        raise UsageError(f"{who}: collection is {given!r:.80}", "Use a name without $, and not a system name")
    return names


def key_fields(who: str, given: str | Sequence[str]) -> list[str]:
    """The names of a key go into queries, where a dot would mean a path and a $ an operator."""
    names = checked_names(who, "key", given)
    if any("." in name or name.startswith("$") for name in names):
        raise UsageError(f"{who}: key is {given!r:.80}", "Field names cannot contain a dot or start with $")
    return names
