"""Opens an Iceberg catalog, with the timeouts that PyIceberg lacks."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from pyiceberg.catalog import load_catalog
from pyiceberg.catalog.rest import RestCatalog
from sqlalchemy.exc import DBAPIError

from rainband.connections.addresses import TIMEOUT_S
from rainband.connections.databases import add_timeouts

REQUEST_TIMEOUT_S = 120


def _with_timeouts(configure: Callable[[Any, Any], None]) -> Callable[[Any, Any], None]:
    def configure_session(catalog: Any, session: Any) -> None:
        session.request = partial(session.request, timeout=(TIMEOUT_S, REQUEST_TIMEOUT_S))
        configure(catalog, session)

    return configure_session


# A REST catalog sends requests while it is constructed, and this is the first method to see each session.
RestCatalog._config_headers = _with_timeouts(RestCatalog._config_headers)


def open_catalog(name: str, settings: Mapping[str, str]) -> Any:
    catalog = _load(name, settings)
    engine = getattr(catalog, "engine", None)
    if engine is not None and engine.name != "sqlite":
        add_timeouts(engine)
        engine.dispose()  # its first connection lacks them
    return catalog


def _load(name: str, settings: Mapping[str, str]) -> Any:
    """Tasks that start together race to create each of the two tables of a SQL catalog."""
    for _ in range(2):
        with suppress(DBAPIError):
            return load_catalog(name, **settings)
    return load_catalog(name, **settings)
