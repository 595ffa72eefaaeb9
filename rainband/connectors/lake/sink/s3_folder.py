"""A folder of a Delta table on S3, through obstore.

The file system of `deltalake` stops all threads of the process while it waits for most requests, and obstore does not.
Both wrap the same client, but only `deltalake` adds the profiles and roles of Amazon's SDK. So obstore is used only
with an access key, and with settings that are known to mean the same to both.
"""

from __future__ import annotations

import io
import os
import posixpath
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from importlib.util import find_spec
from typing import IO, Any

PLAIN_URL = re.compile(r"s3a?://([\w.-]+)((?:/[\w.=-]+)*)/?", re.ASCII)  # the libraries may escape other paths
STORE_SETTINGS = {
    "access_key_id", "secret_access_key", "session_token", "region", "default_region", "endpoint",
    "virtual_hosted_style_request", "server_side_encryption", "sse_kms_key_id", "sse_bucket_key_enabled",
}  # fmt: skip
CLIENT_SETTINGS = {"allow_http", "allow_invalid_certificates", "timeout", "connect_timeout", "proxy_url"}
IRRELEVANT_SETTINGS = {
    "conditional_put", "copy_if_not_exists", "s3_allow_unsafe_rename",  # only commits need these
    "ec2_metadata_disabled", "ca_bundle", "execution_env", "pager",  # other programs read these
}  # fmt: skip
KNOWN_SETTINGS = STORE_SETTINGS | CLIENT_SETTINGS | IRRELEVANT_SETTINGS


class S3Folder:
    """Like LocalFolder, in a store of obstore."""

    def __init__(self, store: Any) -> None:
        self.store = store

    @contextmanager
    def writing(self, name: str) -> Iterator[IO[bytes]]:
        yield (whole := io.BytesIO())
        with _raising_os_errors():
            self.store.put(name, whole.getvalue(), use_multipart=False)

    def read(self, name: str) -> bytes:
        with _raising_os_errors():
            return bytes(self.store.get(name).bytes())

    def names_in(self, folder: str) -> list[str]:
        with _raising_os_errors():
            return [posixpath.basename(file["path"]) for file in self.store.list_with_delimiter(folder)["objects"]]

    def remove(self, names: list[str]) -> None:
        for name in names:
            with suppress(FileNotFoundError), _raising_os_errors():
                self.store.delete(name)


def open_s3_folder(url: str, settings: Mapping[str, str]) -> S3Folder | None:
    """Return the folder, or None if obstore might reach it in another way than `deltalake` with these `settings`."""
    place = PLAIN_URL.fullmatch(url)
    known = translate_settings(settings, os.environ)
    if place is None or known is None or find_spec("obstore") is None:
        return None
    from obstore.exceptions import UnknownConfigurationKeyError
    from obstore.store import S3Store

    config: Any = {name: known[name] for name in known.keys() & STORE_SETTINGS}
    config["disable_bulk_delete"] = "true"  # some stores lack that request
    client: Any = {name: known[name] for name in known.keys() & CLIENT_SETTINGS}
    try:
        return S3Folder(S3Store(place[1], prefix=place[2].lstrip("/"), config=config, client_options=client))
    except UnknownConfigurationKeyError:  # an older obstore, which was installed for another library
        return None


def translate_settings(settings: Mapping[str, str], environment: Mapping[str, str]) -> dict[str, str] | None:
    """Return all settings by obstore's names, or None if one is unknown, or they lack a key or say not where to go."""
    inherited = {_translate(name): value for name, value in environment.items() if name.startswith("AWS_")}
    known = inherited | {_translate(name): value for name, value in settings.items()}
    has_key = known.get("access_key_id") and known.get("secret_access_key")
    has_place = known.get("region") or known.get("endpoint")
    return known if has_key and has_place and known.keys() <= KNOWN_SETTINGS else None


def _translate(name: str) -> str:
    name = name.lower().removeprefix("aws_")
    return "endpoint" if name == "endpoint_url" else name


@contextmanager
def _raising_os_errors() -> Iterator[None]:
    """Such an error counts as an outage. The text of obstore's own continues with pages of details."""
    from obstore.exceptions import BaseError

    try:
        yield
    except BaseError as error:
        raise OSError(str(error).partition("\n")[0]) from None
