"""Opens remote files so that reads return the stored bytes of one version, and failures do not look like corruption."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import IO, Any, cast
from zlib import crc32

from rainband.connectors.files.source.decompression import is_damage
from rainband.core.storage.filesystems import has_buckets

BLOCK_BYTES = 5 << 20


def open_remote(system: Any, path: str) -> IO[bytes]:
    """Open a file of fsspec. An object of a bucket gets two attributes.

    `content_encoding` is always empty on S3. `version_check` is the checksum of the version that it reads: a read
    raises OSError rather than return bytes of another one.
    """
    is_stream = path.startswith(("http://", "https://")) and ".parquet" not in path
    options = {"cache_type": "readahead"} if "gcs" in system.protocol else {}  # or each open file prefetches far ahead
    try:
        file = system.open(path, "rb", block_size=0 if is_stream else BLOCK_BYTES, **options)
    except FileNotFoundError as error:
        raise_unless_missing(error)
        raise
    if has_buckets(system) and hasattr(file, "details"):
        file.content_encoding = _disable_decoding(system, file)
        file.version_check = crc32(_pin_version(system, file).encode())
    if hasattr(file, "cache"):  # other files are local copies
        file.read = partial(_download, path, file.read)
    return cast(IO[bytes], file)


def is_append_blob(file: Any) -> bool:
    """Whether an open file is an append blob of Azure, the only kind of object that grows. It may take a request."""
    blob = getattr(file, "pinned_blob", None)
    if blob is None:
        return False
    if blob.is_appended is None:  # adlfs leaves the type out of its listings
        _download(file.path, file.cache.fetcher, 0, 1)
    return bool(blob.is_appended)


def raise_unless_missing(error: FileNotFoundError) -> None:
    """Raise the real failure behind the error, since fsspec's HTTP client reports each one as a missing file."""
    cause = error.__cause__
    is_http = type(cause).__module__.startswith("aiohttp") or isinstance(cause, TimeoutError)
    if is_http and getattr(cause, "status", None) not in (404, 410):
        raise name_failure(f"cannot reach {error}", cause) from cause


def name_failure(what: str, error: BaseException | None) -> OSError:
    """Return an error that says `what` has failed, with the driver's error as its cause."""
    is_denied = isinstance(error, PermissionError) or str(error).startswith("Forbidden")  # the latter is from gcsfs
    failure = (PermissionError if is_denied else RequestFailed)(f"{what}: {str(error) or type(error).__name__}")
    failure.__cause__ = error
    return failure


class RequestFailed(OSError):
    """A request to a store has failed, which says nothing about its files."""


class ObjectChanged(RequestFailed):
    """The version of an object that was opened is gone. The object has to be opened again."""

    def __init__(self, path: str) -> None:
        super().__init__(f"{path} was replaced or removed during its download")


class PinnedBlob:
    """Downloads the ranges of an Azure blob, and checks that each belongs to the blob in `details`."""

    def __init__(self, download_blob: Callable[..., Any], details: dict[str, Any]) -> None:
        self.download_blob = download_blob
        self.details = details
        self.is_appended: bool | None = None  # until the first response

    async def download(self, **options: Any) -> Any:
        stream = await self.download_blob(**options)
        found = stream.properties
        self.is_appended = found.blob_type == "AppendBlob"
        if self.is_appended:  # each block changes its ETag, but none of its earlier bytes
            is_same = found.creation_time == self.details["creation_time"]
        else:
            is_same = found.etag.strip('"') == self.details["etag"].strip('"')
        if not is_same:
            raise ObjectChanged(self.details["name"])
        return stream


def _pin_version(system: Any, file: Any) -> str:
    """Tie all ranges of an object to the version that was opened, and return that. s3fs sends If-Match by itself."""
    if "abfs" in system.protocol:
        file.pinned_blob = PinnedBlob(file.container_client.download_blob, file.details)
        file.container_client.download_blob = file.pinned_blob.download
        return str(file.details["etag"])
    if "gcs" in system.protocol:
        file.generation = file.details.get("generation")
        file.cache.fetcher = partial(_fetch_generation, file.path, file.cache.fetcher)
        return str(file.generation)
    return str(file.details.get("ETag"))


def _fetch_generation(path: str, fetch: Callable[[int, int], bytes], start: int, end: int) -> bytes:
    try:
        return fetch(start, end)
    except FileNotFoundError:
        raise ObjectChanged(path) from None


def _download(path: str, read: Callable[..., bytes], *size: int) -> bytes:
    try:
        return read(*size)
    except Exception as error:  # each driver raises its own errors
        if isinstance(error, OSError | MemoryError) and not is_damage(error):
            raise
        raise name_failure(f"cannot download {path}", error) from error


def _disable_decoding(system: Any, file: Any) -> str:
    """Return the object's Content-Encoding. The drivers would unpack each range, and stop at the packed size."""
    if encoding := getattr(file.details.get("content_settings"), "content_encoding", None):  # Azure
        file.container_client.download_blob = partial(file.container_client.download_blob, decompress=False)
    elif encoding := file.details.get("contentEncoding"):  # Google
        session = {**system.session_kwargs, "auto_decompress": False}
        raw_system = type(system)(**system.storage_options | {"session_kwargs": session})
        file.cache.fetcher = partial(_fetch_packed, raw_system, file)
    return str(encoding or "").lower()


def _fetch_packed(system: Any, file: Any, start: int, end: int) -> bytes:
    end = min(end, file.size)
    data: bytes = system.cat_file(file.path, start=start, end=end, generation=file.generation)
    if len(data) != end - start:
        raise OSError("the server has not sent the stored bytes. Remove the object's Content-Encoding")
    return data
