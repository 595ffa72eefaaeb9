"""Opens the file systems of fsspec, and writes files durably to object stores, folders and the others."""

from __future__ import annotations

import errno
import logging
import os
import re
import socket
import sys
from contextlib import suppress
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from rainband.core.storage.local_files import PART, make_local_folders, replace_file
from rainband.core.tls_urls import find_tls_options, refuse_tls_options
from rainband.errors.extras import missing_extra

PROTOCOLS = frozenset(("s3", "gs", "gcs", "abfs", "az", "oss", "oci", "tos", "cos"))
TLS_ARGUMENTS = {"ftp": "tls", "webhdfs": "use_https"}  # these file systems ignore the options in a URL
DRIVERS = {  # the package and its extra, by scheme
    **dict.fromkeys(("s3", "s3a"), ("s3fs", "s3")),
    **dict.fromkeys(("abfs", "abfss", "az"), ("adlfs", "azure")),
    **dict.fromkeys(("gs", "gcs"), ("gcsfs", "gcs")),
}


def file_system_at(who: str, url: str, /, *, is_private: bool = False, **settings: Any) -> tuple[Any, str]:
    """The file system of a URL, and the path in it. Raises UsageError if `who` lacks an extra, and fsspec's errors.

    All threads share the client of an object store, so it caches no listings unless it `is_private`.
    """
    _check_tls_options(who, url)
    scheme = url.partition("://")[0]
    if scheme in DRIVERS or scheme in PROTOCOLS:
        settings |= {"skip_instance_cache": True} if is_private else {"use_listings_cache": False}
    try:
        import fsspec
    except ImportError:
        raise missing_extra(who, *DRIVERS.get(scheme, ("fsspec", "bundles"))) from None
    if not url.lower().startswith("webhdfs://"):
        try:
            files, path = fsspec.core.url_to_fs(url, **settings)
        except ImportError:
            if scheme in DRIVERS and find_spec(DRIVERS[scheme][0]) is None:
                raise missing_extra(who, *DRIVERS[scheme]) from None
            raise
        if "s3" in _protocols_of(files):
            _add_upload_timeout(files)
        if "abfs" in _protocols_of(files):
            logging.getLogger("azure").setLevel(logging.WARNING)  # it would log each request with all its headers
        return files, path
    try:
        from rainband.core.storage.hdfs import Hdfs
    except ImportError:
        raise missing_extra(who, "requests", "hdfs") from None
    return Hdfs(**Hdfs._get_kwargs_from_urls(url) | settings), Hdfs._strip_protocol(url)


def _check_tls_options(who: str, url: str) -> None:
    for link in url.split("::"):
        scheme = link.partition("://")[0].lower()
        if argument := TLS_ARGUMENTS.get(scheme):
            fix = f"Remove it. For TLS, set {argument} under {scheme} in fsspec's configuration"
            refuse_tls_options(who, find_tls_options(link.partition("?")[2]), fix, has_tls=False)


def _add_upload_timeout(files: Any) -> None:
    """Apply the read timeout of s3fs also to unacknowledged data, or an upload to a vanished host waits 16 minutes."""
    takes_factory = hasattr(sys.modules.get("aiobotocore.config"), "SocketFactoryType")
    options = getattr(files, "config_kwargs", None)
    if options is None or not takes_factory or "http_session_cls" in options:
        return
    timeout_s = options.get("read_timeout", files.read_timeout) or 0

    def open_socket(address: tuple[Any, ...]) -> socket.socket:
        connection = socket.socket(*address[:3])
        with suppress(AttributeError, OSError):  # macOS lacks it
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, round(1000 * timeout_s))
        return connection

    connector = {"socket_factory": open_socket, **(options.get("connector_args") or {})}
    files.config_kwargs = {**options, "connector_args": connector}


class RenewingFiles:
    """An object store's file system that gets a new client after each failure, which reads the credentials again.

    A call that was denied is repeated once with the new client. Several threads may use it.
    """

    def __init__(self, who: str, url: str, files: Any) -> None:
        self.protocol = files.protocol
        self._who = who
        self._url = url
        self._files = files

    def __getattr__(self, method: str) -> Any:
        return partial(self._call, method)

    def _call(self, method: str, *arguments: Any, **keywords: Any) -> Any:
        try:
            return getattr(self._files, method)(*arguments, **keywords)
        except FileNotFoundError:
            raise
        except Exception as error:  # each driver raises its own errors
            self._files.clear_instance_cache()  # or fsspec would hand out the same client
            self._files, _ = file_system_at(self._who, self._url)
            # S3 answers a HEAD request whose token has expired with a plain 400.
            if not isinstance(error, PermissionError) and getattr(error, "errno", None) != errno.EINVAL:
                raise
        return getattr(self._files, method)(*arguments, **keywords)


def storage_at(who: str, url: str) -> tuple[Any, str]:
    """Like `file_system_at`, for a daemon or worker that must outlive the credentials of an object store."""
    files, path = file_system_at(who, url)
    return RenewingFiles(who, url, files) if has_buckets(files) else files, path


def local_path(url: str) -> str | None:
    """The path of a folder that is mounted on this host. None for the URL of any other storage."""
    path = url.removeprefix("file://").removeprefix("local://")
    return None if "://" in path else path


def normalized(url: str) -> str:
    """One spelling for the ways to name a folder or a URL. A path becomes absolute."""
    path = local_path(url)
    return os.path.abspath(os.path.expanduser(path)) if path else url.rstrip("/")


def has_buckets(files: Any) -> bool:
    """Whether this is an object store. It needs no folders, and shows an object only when it is complete."""
    return not PROTOCOLS.isdisjoint(_protocols_of(files))


def compile_glob(pattern: str) -> re.Pattern[str]:
    """Return the expression by which fsspec matches paths."""
    from fsspec.utils import glob_translate

    return re.compile(glob_translate(pattern))


def make_folders(files: Any, path: str) -> None:
    """Like `makedirs`, which would also create a bucket whose name was mistyped."""
    if "file" in _protocols_of(files):
        make_local_folders(Path(path))
    elif not has_buckets(files):
        files.makedirs(path, exist_ok=True)


def store_file(files: Any, path: str, data: bytes, mode: int = 0o666) -> None:
    """Create or replace a file atomically and durably. Its folder must exist. `mode` applies to a local file."""
    if has_buckets(files):
        files.pipe_file(path, data)
    elif "file" in _protocols_of(files):  # fsspec would sync nothing
        with replace_file(Path(path), mode) as file:
            file.write(data)
    else:
        files.pipe_file(path + PART, data)
        files.mv(path + PART, path)


def _protocols_of(files: Any) -> tuple[str, ...]:
    return (files.protocol,) if isinstance(files.protocol, str) else tuple(files.protocol)
