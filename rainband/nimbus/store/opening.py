"""Opens the storage that is configured: the store, the bundles, and the election if there is one."""

from __future__ import annotations

import hashlib
import hmac
import os
import secrets
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from rainband.core.config.permissions import is_private_file, open_without_links
from rainband.core.config.settings import Config
from rainband.core.config.sources import expand_home
from rainband.core.config.text import decode_text
from rainband.core.storage.sqlite_files import make_private
from rainband.errors import NotAllowed, UsageError
from rainband.messaging.keys import Keys, cluster_keys
from rainband.nimbus.store.blobs import Blobs, DirectoryBlobs, MemoryBlobs
from rainband.nimbus.store.election import Election, OnlyCandidate
from rainband.nimbus.store.interface import Store
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.nimbus.store.remote_bundles import RemoteBundles
from rainband.nimbus.store.sqlite_store import SqliteStore

if TYPE_CHECKING:
    from rainband.nimbus.store.zookeeper.connection import ZooKeeperTls

AUTH_FILE = "zookeeper.auth"
AUTH_BYTES_MAX = 1024
USER = "rainband"
EVERYWHERE = ("0.0.0.0", "::", "[::]", "*")


class CredentialsNotMade(NotAllowed):
    """There are no credentials for ZooKeeper yet. The first Nimbus of this user creates them."""


@dataclass(frozen=True, slots=True)
class OpenedStorage:
    """`shared`: other Nimbuses may be candidates on the same store.

    `remote_bundles` is their common store of bundles.
    """

    store: Store
    blobs: Blobs
    election: Election
    shared: bool = False
    remote_bundles: RemoteBundles | None = None


def open_storage(config: Config) -> OpenedStorage:
    """Open the storage given by `nimbus.state` and `state.dir`. Local files are in its subdirectory `nimbus`.

    Raises Refused, UsageError or NotAllowed. A ZooKeeper that does not answer is not an error, because it may start
    later.
    """
    kind: str = config["nimbus.state"]
    url: str | None = config["nimbus.bundles.url"]
    if url is not None and kind in ("memory", "sqlite"):
        raise UsageError("nimbus.bundles.url is for Nimbuses that share their state", "Set nimbus.state to a ZooKeeper")
    if kind == "memory":
        return OpenedStorage(MemoryStore(), MemoryBlobs(), OnlyCandidate())
    directory = expand_home(config["state.dir"]) / "nimbus"
    if kind == "sqlite":
        store = SqliteStore(directory)
        try:
            return OpenedStorage(store, DirectoryBlobs(directory / "blobs"), OnlyCandidate())
        except BaseException:
            store.close()
            raise
    from rainband.nimbus.store.zookeeper.store import ZooKeeperStore

    if config["nimbus.host"] in EVERYWHERE:
        fix = "Set nimbus.host to the address at which the others reach this machine"
        raise UsageError(f"several Nimbuses cannot find each other at {config['nimbus.host']}", fix)
    remote_bundles = RemoteBundles(url) if url is not None else None
    make_private(directory)
    blobs = DirectoryBlobs(directory / "blobs")
    session_s: float = config["nimbus.zookeeper.session.secs"]
    known = directory / "cluster.id"
    shared = ZooKeeperStore(kind, credentials(config), session_s=session_s, identity_file=known, tls=tls(config))
    return OpenedStorage(shared, blobs, shared, shared=True, remote_bundles=remote_bundles)


def tls(config: Config) -> ZooKeeperTls | None:
    """The TLS files for ZooKeeper, or None without TLS.

    Raises UsageError or NotAllowed with the name of the bad file.
    """
    from rainband.nimbus.store.zookeeper.connection import ZooKeeperTls

    names = [f"nimbus.zookeeper.{what}.file" for what in ("ca", "cert", "key")]
    ca, cert, key = (str(expand_home(config[name])) if config[name] is not None else "" for name in names)
    if (cert or key) and not (ca and cert and key):
        raise UsageError(f"TLS to ZooKeeper needs {names[0]}, and {names[1]} together with {names[2]}")
    for name, path in zip(names, (ca, cert, key), strict=True):
        if path and not os.access(path, os.R_OK):
            raise UsageError(f"cannot read {path}", f"Set {name} to a PEM file")
    if key and os.stat(key).st_mode & 0o077 and not is_private_file(Path(key), os.stat(key)):
        raise NotAllowed(f"the key {key} is accessible to other users", f"Run: chmod 600 {key}")
    return ZooKeeperTls(ca, cert, key) if ca else None


def credentials(config: Config, *, make: bool = True) -> str:
    """`user:password` for ZooKeeper, from its file, or derived from the cluster's key, or from a file of this user.

    Only the last is created if it does not exist. Without `make`, CredentialsNotMade is raised instead. It works for
    Nimbuses of one user on one machine.
    """
    named: str | None = config["nimbus.zookeeper.auth.file"]
    if named is not None:
        return read_credentials(expand_home(named))
    # Credentials must outlast a local key, which is made anew whenever it is missing.
    if config["keys.dir"] and not (keys := cluster_keys(config["keys.dir"])).is_local:
        return derived_credentials(keys)
    path = expand_home("~/.rainband") / AUTH_FILE
    if not path.exists():
        if not make:
            fix = "The first Nimbus of this user creates them; others need the same, as a file or through keys.dir"
            raise CredentialsNotMade("there are no ZooKeeper credentials yet", fix)
        make_private(path.parent)
        write_credentials(path, f"{USER}:{secrets.token_hex(32)}")
    return read_credentials(path)


def derived_credentials(keys: Keys) -> str:
    """The credentials for ZooKeeper of a cluster that has this key, and no file with credentials."""
    return f"{USER}:{hmac.new(keys.secret, b'rainband zookeeper', hashlib.sha256).hexdigest()}"


def read_credentials(path: Path) -> str:
    """Read `user:password`.

    Raises NotAllowed if the file is missing, not ours, open to others or has another format.
    """
    try:
        with open(path, "rb", opener=open_without_links) as file:
            found = os.fstat(file.fileno())
            text = decode_text(file.read(AUTH_BYTES_MAX), "replace").strip()
    except OSError as error:
        fix = "Put user:password into a file of mode 0600"
        raise NotAllowed(f"cannot read the ZooKeeper credentials in {path}: {error.strerror}", fix) from None
    if not is_private_file(path, found):
        raise NotAllowed(f"the credentials in {path} are accessible to other users", f"Run: chmod 600 {path}")
    user, _, password = text.partition(":")
    if not user or not password or "\n" in text:
        raise NotAllowed(f"{path} does not contain ZooKeeper credentials", "Write one line, user:password")
    return text


def write_credentials(path: Path, text: str) -> None:
    """Write a new file with mode 0600. If another process has just created one, that one stays."""
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
    except FileExistsError:
        return
    except OSError as error:
        raise UsageError(f"cannot write {path}: {error.strerror}") from None
    with open(descriptor, "w", closefd=True) as file:
        file.write(text + "\n")
