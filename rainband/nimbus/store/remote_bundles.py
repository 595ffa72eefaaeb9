"""Stores bundles in a bucket or a network share that all Nimbuses can reach, through fsspec.

Use it on a thread that may wait, because the storage can be slow or unavailable.
"""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Iterator
from typing import Any

from rainband.core.storage.filesystems import make_folders, storage_at, store_file
from rainband.errors import StoreError, UsageError
from rainband.nimbus.store.blobs import DIGEST, check_digest


class RemoteBundles:
    """Whole blobs by digest below `url`. Raises UsageError for a URL that fsspec cannot use.

    A blob appears only when it is complete and durable.
    """

    def __init__(self, url: str) -> None:
        self.url = url
        try:
            self._files, self._root = storage_at("nimbus.bundles.url", url)
        except UsageError:
            raise
        except Exception as error:  # unknown scheme, missing driver, wrong credentials
            raise UsageError(f"nimbus.bundles.url: {url}: {error}", "See fsspec's documentation") from None

    def put(self, digest: str, data: bytes) -> None:
        """Store a blob. Raises StoreError."""
        with self._trouble(f"cannot store bundle {digest[:12]}"):
            path = self._path(digest)
            if not self._files.exists(path):
                make_folders(self._files, self._root)
                store_file(self._files, path, data, mode=0o660)  # code can contain passwords

    def get(self, digest: str) -> bytes:
        """The whole blob, after checking it. Raises StoreError, even if it does not exist."""
        with self._trouble(f"cannot read bundle {digest[:12]}"):
            data: bytes = self._files.cat_file(self._path(digest))
        if hashlib.sha256(data).hexdigest() != digest:
            raise StoreError(f"{self.url}: its bundle {digest[:12]} is corrupt")
        return data

    def digests(self) -> set[str]:
        """The digests of all blobs there. Raises StoreError."""
        with self._trouble("cannot be listed"):
            self._files.invalidate_cache()
            try:
                names: list[Any] = self._files.ls(self._root, detail=False)
            except FileNotFoundError:
                return set()
        found = (str(name).rstrip("/").rpartition("/")[2] for name in names)
        return {name for name in found if DIGEST.match(name)}

    def delete(self, digest: str) -> None:
        """Delete a blob if it exists. Raises StoreError."""
        with self._trouble(f"cannot delete bundle {digest[:12]}"), contextlib.suppress(FileNotFoundError):
            self._files.rm_file(self._path(digest))

    def _path(self, digest: str) -> str:
        return f"{self._root}/{check_digest(digest)}"

    @contextlib.contextmanager
    def _trouble(self, what: str) -> Iterator[None]:
        try:
            yield
        except StoreError:
            raise
        except Exception as error:  # each driver raises its own errors
            raise StoreError(f"{self.url} {what}: {type(error).__name__}: {error}"[:500]) from error
