"""What sets object stores apart from the other file systems of fsspec."""

from __future__ import annotations

from typing import Any

PROTOCOLS = frozenset(("s3", "gs", "gcs", "abfs", "az", "oss", "oci", "tos", "cos"))


def has_buckets(files: Any) -> bool:
    """Whether this is an object store. It needs no folders, and shows an object only when it is complete."""
    return not PROTOCOLS.isdisjoint([files.protocol] if isinstance(files.protocol, str) else files.protocol)


def make_folders(files: Any, path: str) -> None:
    """Like `makedirs`, which would also create a bucket whose name was mistyped."""
    if not has_buckets(files):
        files.makedirs(path, exist_ok=True)
