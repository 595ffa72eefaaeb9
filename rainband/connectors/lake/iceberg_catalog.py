"""Opens an Iceberg catalog, with the timeouts and corrections that PyIceberg lacks."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

import pyarrow as arrow
from pyarrow import compute
from pyiceberg.catalog import load_catalog
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.io.pyarrow import ArrowProjectionVisitor
from sqlalchemy.exc import DBAPIError

from rainband import UsageError
from rainband.connectors.addresses import TIMEOUT_S
from rainband.connectors.database.connection import add_timeouts

REQUEST_TIMEOUT_S = 120


def _keeping_values(project: Callable[..., Any]) -> Callable[..., Any]:
    """Corrects how PyIceberg copies a list or a map, which it does whenever it reads or writes one.

    It makes an empty one of a null if the items are structs, and loses the renamed fields of structs that lie deeper.
    """

    def corrected(visitor: Any, kind: Any, array: Any, *parts: Any) -> Any:
        if not hasattr(array, "offsets") or parts[-1] is None or not arrow.types.is_nested(parts[-1].type):
            return project(visitor, kind, array, *parts)
        copy = project(visitor, kind, type(array).from_arrays(array.offsets, *parts), *parts)
        if not array.null_count:
            return copy
        return copy.take(compute.if_else(array.is_null(), None, arrow.arange(0, len(array))))

    return corrected


# The library has no way to use a subclass.
ArrowProjectionVisitor.list = _keeping_values(ArrowProjectionVisitor.list)
ArrowProjectionVisitor.map = _keeping_values(ArrowProjectionVisitor.map)


def _with_timeouts(configure: Callable[[Any, Any], None]) -> Callable[[Any, Any], None]:
    def configure_session(catalog: Any, session: Any) -> None:
        session.request = partial(session.request, timeout=(TIMEOUT_S, REQUEST_TIMEOUT_S))
        configure(catalog, session)

    return configure_session


# A REST catalog sends requests while it is constructed, and this is the first method to see each session.
RestCatalog._config_headers = _with_timeouts(RestCatalog._config_headers)


def open_catalog_of(table: str, name: str, settings: Mapping[str, str]) -> Any:
    """Open the catalog `name` for the spout or the sink of a `table`. Raises UsageError."""
    logging.getLogger("pyiceberg.io").setLevel(logging.WARNING)  # it names its file system at every load
    settings = dict(settings)
    # The table stores the paths of its files, and its readers have other working directories.
    if settings.get("uri", "").startswith("sqlite") and ":" not in settings.get("warehouse", ":"):
        settings["warehouse"] = os.path.abspath(os.path.expanduser(settings["warehouse"]))
    try:
        return open_catalog(name, settings)
    except ValueError as error:
        fix = "Give its URI as url, or as the line uri=... of the secret"
        raise UsageError(f"the catalog of the table '{table}' cannot be opened: {error}", fix) from None


def open_catalog(name: str, settings: Mapping[str, str]) -> Any:
    catalog = _load(name, settings)
    engine = getattr(catalog, "engine", None)
    if engine is not None and engine.name != "sqlite":
        add_timeouts(engine)
        engine.dispose()  # its first connection lacks them
    return catalog


def count_of(snapshot: Any, name: str) -> int:
    """A number from its summary. An empty table has None for a snapshot."""
    return int((snapshot and snapshot.summary and snapshot.summary.get(name)) or 0)


def _load(name: str, settings: Mapping[str, str]) -> Any:
    """Tasks that start together race to create each of the two tables of a SQL catalog."""
    for _ in range(2):
        with suppress(DBAPIError):
            return load_catalog(name, **settings)
    return load_catalog(name, **settings)
