"""HDFS behind `webhdfs://`. It corrects fsspec's client, which takes several kinds of failure for success.

That client ignores a rename that HDFS has declined, returns the error page of a data node as the content of a file,
takes an outage for an empty folder, and waits for ever. Importing this module needs fsspec and requests.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import IO, Any

import requests
from fsspec.implementations.webhdfs import WebHDFS
from fsspec.spec import AbstractBufferedFile

TIMEOUTS_S = (10, 60)  # to connect, and of silence


class Hdfs(WebHDFS):  # type: ignore[misc]
    """Takes the arguments of fsspec's `WebHDFS`. A server that does not answer is a ConnectionError."""

    def _connect(self) -> None:
        super()._connect()
        self.session.request = partial(self.session.request, timeout=TIMEOUTS_S)

    def _call(self, *arguments: Any, **options: Any) -> Any:
        with self._asking():
            return super()._call(*arguments, **options)

    def mv(self, path1: str, path2: str, **options: Any) -> None:
        """Replaces `path2` in one step. Without the option, HDFS keeps that file and only answers `false`."""
        self._call("RENAME", "put", path1, destination=self._strip_protocol(path2), renameoptions="OVERWRITE")

    def pipe_file(self, path: str, value: bytes | IO[bytes], mode: str = "overwrite", **options: Any) -> None:
        """One request writes all, and syncs it. It also replaces a file whose lease a dead writer still holds."""
        self._transfer("CREATE", "put", path, value, overwrite="true", createflag="create,overwrite,sync_block")

    def put_file(self, lpath: str, rpath: str, **options: Any) -> None:
        with open(lpath, "rb") as file:
            self.pipe_file(rpath, file)

    def read_range(self, path: str, start: int, end: int) -> bytes:
        data: bytes = self._transfer("OPEN", "get", path, None, offset=start, length=end - start).content
        if len(data) != end - start:
            raise ConnectionError(f"HDFS has sent only {len(data)} of {end - start} bytes of {path}")
        return data

    def is_being_written(self, path: str) -> bool:
        """Until its writer closes a file, HDFS lists it with only a part of its length."""
        try:
            blocks = self._call("GET_BLOCK_LOCATIONS", path=path, length=1).json()
        except ValueError, FileNotFoundError:  # a gateway does not know this request
            return False
        return bool(blocks["LocatedBlocks"]["isUnderConstruction"])

    def exists(self, path: str, **options: Any) -> bool:
        return bool(self._type_of(path))

    def isdir(self, path: str) -> bool:
        return self._type_of(path) == "directory"

    def isfile(self, path: str) -> bool:
        return self._type_of(path) == "file"

    def walk(self, path: str, *arguments: Any, **options: Any) -> Any:
        return super().walk(path, *arguments, **{**options, "on_error": _unless_gone})

    def _type_of(self, path: str) -> str:
        try:
            return str(self.info(path)["type"])
        except FileNotFoundError:
            return ""

    def _open(self, path: str, mode: str = "rb", block_size: int | None = None, **options: Any) -> Any:
        if mode != "rb":
            return super()._open(path, mode, block_size, **options)
        return HdfsFile(self, path, mode, block_size or self.blocksize)

    def _transfer(self, op: str, method: str, path: str, data: bytes | IO[bytes] | None, **options: Any) -> Any:
        """The name node says which data node has the content."""
        answer = self._call(op, method, path, redirect=False, **options)
        if not answer.is_redirect and data is None:  # a gateway sends it at once
            return answer
        with self._asking(f"a data node, for {posixpath.basename(path)}: "):
            place = self._apply_proxy(answer.headers["Location"])
            answer = self.session.request(
                method, place, data=data, headers={"content-type": "application/octet-stream"}
            )
            answer.raise_for_status()
        return answer

    @contextmanager
    def _asking(self, whom: str = "") -> Iterator[None]:
        """The errors of requests quote the URL, which may have a delegation token."""
        try:
            yield
        except requests.RequestException as error:
            why = f"no answer ({type(error).__name__})" if error.response is None else _reason(error.response)
            raise ConnectionError(f"HDFS at {self.url.split('/')[2]}: {whom}{why}") from None


class HdfsFile(AbstractBufferedFile):  # type: ignore[misc]
    """A file that is open for reading."""

    def _fetch_range(self, start: int, end: int) -> bytes:
        start, end = max(start, 0), min(end, self.size)
        return self.fs.read_range(self.path, start, end) if start < end else b""


def _reason(answer: Any) -> str:
    try:
        return str(answer.json()["RemoteException"]["message"]).partition("\n")[0]
    except ValueError, LookupError, TypeError:
        return f"{answer.status_code} {answer.reason}"


def _unless_gone(error: OSError) -> None:
    if not isinstance(error, FileNotFoundError):
        raise error
