"""What feeds with a URL share."""

from __future__ import annotations

from collections.abc import Mapping

from rainband import UsageError
from rainband.connections.addresses import Address, Server, System, token_headers
from rainband.sources.contract import SourceContext
from rainband.sources.feeds.reader import FeedSource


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
            raise UsageError(f"{who}: headers is {type(headers).__name__}", 'Write a dict, like {"user-agent": "shop"}')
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
