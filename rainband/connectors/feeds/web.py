"""What feeds with a URL share."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime
from urllib.parse import urlsplit

from rainband import UsageError
from rainband.connectors.addresses import Address, Server, System, token_headers
from rainband.connectors.feeds.reader import FeedSource
from rainband.errors.retry_after import WAIT_S_MAX, retry_after_s
from rainband.sources.contract import SourceContext

WAIT_MAX_S = 86_400.0
# Any other header of the user's may hold a credential.
PUBLIC_HEADERS = {"accept", "accept-encoding", "accept-language", "cache-control", "origin", "user-agent"}
PORTS = {"http": 80, "ws": 80, "https": 443, "wss": 443}


class WebSource(FeedSource):
    """With a `url`, the `secret` has a token. Without one, it has the URL."""

    def locate(
        self,
        who: str,
        system: System,
        url: str,
        secret: str,
        token_header: str,
        headers: Mapping[str, str] | None,
        tls: Mapping[str, str] | None,
    ) -> None:
        if not isinstance(headers, Mapping | None):
            raise UsageError(f"{who}: headers is {type(headers).__name__}", 'Use a dict, like {"user-agent": "shop"}')
        self.address = Address(who, system, url, "" if url else secret, tls)
        self.token_secret, self.token_header = secret if url else "", token_header
        self.headers = {name.lower(): str(value) for name, value in (headers or {}).items()}

    def reads_from(self) -> dict[str, str | list[str]]:
        place = self.address.place()
        return {"route" if name == "database" else name: value for name, value in place.items()} | {"system": "feed"}

    def start(self, context: SourceContext) -> None:
        super().start(context)
        self.address.check(context.task)
        self.request()

    def request(self) -> tuple[Server, dict[str, str]]:
        """Where to connect, and with which headers. Call it for each connection, so that a changed secret counts."""
        server = self.address.server(self.context.task)
        self.name = server.name
        return server, self.headers | token_headers(self.context.task, self.token_secret, self.token_header)

    def refusal(self, status: str, retry_after: str, elsewhere: str) -> ConnectionError:
        """The error for an answer with this status. If it came from another origin, `elsewhere` is that URL."""
        problem = f"it returned {status}"
        if elsewhere:
            problem += f" from {urlsplit(elsewhere).netloc.rpartition('@')[2]}, to which it had redirected"
            if self.token_secret or self.headers.keys() - PUBLIC_HEADERS:
                problem += ". Another origin gets neither the token nor your headers: if you trust it, make it the URL"
        if wait_s := min(retry_after_s(retry_after.strip(), datetime.now(UTC).timestamp()) or 0, WAIT_S_MAX):
            self.wait(wait_s)
            problem += f". The spout waits {wait_s:,.0f} s, as Retry-After asks"
        return ConnectionError(problem)


def keeps_credentials(url: str, target: str) -> bool:
    """Whether a redirect stays at its origin, or only turns to TLS between the usual ports of the same host."""
    old, new = [
        (one.hostname, PORTS.get(one.scheme), one.port or PORTS.get(one.scheme)) for one in map(urlsplit, (url, target))
    ]
    return old == new or (old, new) == ((old[0], 80, 80), (old[0], 443, 443))
