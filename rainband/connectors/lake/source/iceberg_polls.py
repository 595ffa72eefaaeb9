"""Asks a catalog which metadata file is a table's current one. PyIceberg can only load and parse the whole file."""

from __future__ import annotations

from http import HTTPStatus
from typing import Any

import msgspec
import sqlalchemy
from pyiceberg.catalog import Catalog
from pyiceberg.catalog.rest import Endpoints, RestCatalog
from pyiceberg.catalog.sql import IcebergTables, SqlCatalog


class Answer(msgspec.Struct, rename="kebab"):
    """The only part of a REST catalog's answer that is decoded."""

    metadata_location: str | None = None


class MetadataPointer:
    """The catalog's entry for the table `name`. `etag` belongs to the last answer, which had `location`."""

    def __init__(self, catalog: Any, name: str) -> None:
        self.catalog = catalog
        self.name = name
        self.etag = ""
        self.location: str | None = None

    def read(self) -> str | None:
        """Return the location of the metadata, or None if only loading the table can tell."""
        if isinstance(self.catalog, SqlCatalog):
            return self._query_database()
        return self._ask_server() if isinstance(self.catalog, RestCatalog) else None

    def _query_database(self) -> str | None:
        query = sqlalchemy.select(IcebergTables.metadata_location).where(
            IcebergTables.catalog_name == self.catalog.name,
            IcebergTables.table_namespace == Catalog.namespace_to_string(Catalog.namespace_from(self.name)),
            IcebergTables.table_name == Catalog.table_name_from(self.name),
        )
        with self.catalog.engine.connect() as connection:
            location: str | None = connection.scalar(query)
        return location

    def _ask_server(self) -> str | None:
        """A server without ETags still sends the metadata, but may leave out all older snapshots."""
        url = self.catalog.url(Endpoints.load_table, **self.catalog._split_identifier_for_path(self.name))
        headers = {"If-None-Match": self.etag} if self.etag else {}
        response = self.catalog._session.get(url, params={"snapshots": "refs"}, headers=headers)
        if response.status_code == HTTPStatus.OK:
            self.location = msgspec.json.decode(response.content, type=Answer).metadata_location
            self.etag = response.headers.get("ETag", "")
        elif response.status_code != HTTPStatus.NOT_MODIFIED:
            return None  # loading renews an expired token, or raises the right error
        return self.location
