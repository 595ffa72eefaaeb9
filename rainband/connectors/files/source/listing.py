"""Lists and opens the files that paths, globs, folders and URLs name."""

from __future__ import annotations

import errno
import fnmatch
import glob
import os
import re
import stat
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from itertools import chain
from typing import IO, Any, NamedTuple
from zlib import crc32

from rainband import UsageError
from rainband.connectors.files.source.downloads import name_failure, open_remote, raise_unless_missing
from rainband.connectors.files.source.folders import walk_visible
from rainband.core.pattern_index import PatternIndex
from rainband.core.storage.filesystems import compile_glob, file_system_at, has_buckets
from rainband.errors.kinds import is_network, status_of

NOT_DATA = (".", "_", "~$", "Thumbs.db", "desktop.ini")  # in a folder: hidden files, markers of writers, and locks
# In a folder or a glob: what a program is still writing, and will rename.
UNFINISHED = re.compile(r"(\._COPYING_|\.crdownload|\.filepart|[^./]\.[A-Za-z]\w*\.(part|partial|tmp))$")
# Also there: what Finder, Explorer and WSL put beside a user's files.
OF_DESKTOP = re.compile(r"([:\uf03a]Zone\.Identifier|(^|/)(Icon\r|Thumbs\.db|desktop\.ini))$")
ROOT_MISSING = "the folder {} is missing, so its files are not deleted. Restore it, or create it empty to delete them"
VERSIONS = ("ETag", "etag", "mtime", "LastModified", "last_modified", "modify", "modificationTime", "created")
NOT_THERE = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)  # a link that loops is like one that dangles
MANY_GLOBS = 20  # from this number on, those that differ in one name share a listing
PathsByName = dict[str, list[str]]


class Entry(NamedTuple):
    """A file as it was listed. Remote files have no `inode` and no time in `changed_at`, but a `version`."""

    path: str
    size: int
    inode: int = 0
    changed_at: float = 0.0
    version: str = ""
    target: str = ""
    """If a followed file was found through a symbolic link, the real path that the link had led to."""
    link: str = ""
    """For a file that was found only beside such a target, the followed path of that link."""

    @property
    def identity(self) -> int:
        """What a position stores as `inode`. For a remote file, it is the checksum of its version, or 0 without one."""
        return self.inode or crc32(self.version.strip("[]").encode())


class LocalFiles:
    """Files of this machine. Relative paths begin at `folder`."""

    are_whole = False
    """Whether a file appears only when it is complete."""
    unlisted: Mapping[str, OSError] = {}
    """The remote folders and files that the last listing could not see, and why."""

    def __init__(self, patterns: Sequence[str], folder: str) -> None:
        self.patterns = patterns
        self.folder = folder
        self.skipped: dict[str, OSError] = {}  # the unreadable folders that globs have met, such as lost+found

    def has_any_root(self) -> bool:
        """Whether the part of some pattern before its first wildcard exists."""
        roots = [_split_root(os.path.expanduser(pattern))[0] for pattern in self.patterns]
        return any(os.path.exists(os.path.join(self.folder, root) or ".") for root in roots)

    def matching(self, followed: bool = False) -> list[Entry]:
        entries = self._listed(has_versions=False)
        named = set(map(os.path.normpath, self.patterns))

        def identity(entry: Entry) -> object:
            # A link that a pattern happens to match, such as current.log, must not make its file count twice.
            if followed:
                return entry.inode or entry.path, entry.changed_at
            whole = os.path.join(self.folder, entry.path)
            if entry.path in named:
                return os.path.join(os.path.realpath(os.path.dirname(whole)), os.path.basename(whole))
            return os.path.realpath(whole)

        return list({identity(entry): entry for entry in entries}.values())

    def by_path(self) -> dict[str, Entry]:
        """Each link counts as a file. The version also changes if a writer restores the modification time."""
        return {entry.path: entry for entry in self._listed(has_versions=True)}

    def is_deleted(self, path: str, pattern: str) -> bool:
        """Whether a file that `pattern` has matched is gone. Raises OSError if that is unknown."""
        if any(self._entries([path])):
            return False
        if not os.path.isdir(os.path.join(self.folder or ".", root := _root_of(pattern, path))):
            raise OSError(ROOT_MISSING.format(root))
        return True

    def beside(self, folders: Iterable[str], is_wanted: Callable[[str], bool]) -> list[Entry]:
        """The files in these folders whose paths are wanted, whether they match or not."""
        patterns = [os.path.join(glob.escape(folder), "*") for folder in folders]
        paths = [path for pattern in patterns for path in glob.glob(pattern, root_dir=self.folder)]
        return list(self._entries(filter(is_wanted, paths)))

    def changed_at(self, entry: Entry) -> float:
        return entry.changed_at

    def is_growing(self, entry: Entry) -> bool:
        """Whether the file may have more than when it was listed."""
        return next(self._entries([entry.path]), entry).size != entry.size

    def open(self, entry: Entry) -> IO[bytes]:
        return open(os.path.join(self.folder, entry.path), "rb", buffering=0)

    def _listed(self, has_versions: bool) -> list[Entry]:
        self.skipped = {}
        names_by_listing = defaultdict(set)
        for listing, name, _ in chain.from_iterable(map(_split_glob, self.patterns)):
            names_by_listing[listing].add(name)
        shared = {
            listing: self._paths_by_name(listing, names)
            for listing, names in names_by_listing.items()
            if len(names) >= MANY_GLOBS
        }
        return [
            entry
            for pattern in self.patterns
            for entry in in_order(self._entries(self._paths(pattern, shared), has_versions))
            if not _is_skipped(entry.path, pattern)
        ]

    def _paths_by_name(self, listing: str, names: set[str]) -> PathsByName:
        """Expand the glob `listing` once, and give each path to the `names` that match its last part."""
        index = PatternIndex(names)
        paths: PathsByName = {name: [] for name in names}
        for path in self._glob(listing, {}):
            for name in index.candidates(last_part := os.path.basename(path)):
                if fnmatch.fnmatchcase(last_part, name):
                    paths[name].append(path)
        return paths

    def _glob(self, pattern: str, shared: Mapping[str, PathsByName]) -> list[str]:
        """As `glob.glob`, but from one of the `shared` listings if it can."""
        for listing, name, rest in _split_glob(pattern):
            if listing in shared:
                paths = shared[listing][name]
                return [file for path in paths for file in self._glob(glob.escape(path) + rest, {})] if rest else paths
        return list(self._expand(pattern))

    def _expand(self, pattern: str) -> Iterator[str]:
        """Expand a glob one folder at a time, because `glob.glob` treats an unreadable folder as empty."""
        parent = pattern[: pattern.rstrip("/").rfind("/") + 1]
        name = pattern.removeprefix(parent)
        for folder in self._expand(parent) if glob.has_magic(parent) else [parent]:
            root = os.path.join(self.folder, folder, ".")
            matches = _match_in(root, name)
            yield from [folder + match for match in matches]
            try:
                if not matches:
                    os.scandir(root).close()
            except OSError as error:
                if error.errno not in NOT_THERE:
                    self.skipped[os.path.normpath(folder)] = error

    def _paths(self, pattern: str, shared: Mapping[str, PathsByName]) -> Iterator[str]:
        is_literal = os.path.exists(os.path.join(self.folder, pattern))  # such as "sales [2026].csv"
        for path in [pattern] if is_literal else self._glob(pattern, shared):
            if not os.path.isdir(whole := os.path.join(self.folder, path)):
                yield path
                continue
            for folder, folders, names in os.walk(whole, onerror=_unless_gone):
                folders[:] = [name for name in folders if not name.startswith(NOT_DATA)]
                inner = path + folder.removeprefix(whole)
                yield from [os.path.join(inner, name) for name in names if not name.startswith(NOT_DATA)]

    def _entries(self, paths: Iterable[str], has_versions: bool = False) -> Iterator[Entry]:
        for path in paths:
            try:
                found = os.stat(os.path.join(self.folder, path))
            except OSError as error:
                if error.errno not in NOT_THERE:
                    raise
                continue
            if stat.S_ISREG(found.st_mode):
                version = f"{found.st_ino} {found.st_ctime_ns}" if has_versions else ""
                yield Entry(os.path.normpath(path), found.st_size, found.st_ino, found.st_mtime, version)


class RemoteFiles:
    """Files at URLs of one fsspec file system. With `is_private`, it has its own client and listing cache."""

    def __init__(self, urls: Sequence[str], settings: Mapping[str, Any], is_private: bool = True) -> None:
        self.unlisted: dict[str, OSError] = {}
        try:
            found = [
                file_system_at("FileSpout with a URL", url, is_private=is_private and number == 0, **settings)
                for number, url in enumerate(urls)
            ]
        except (ImportError, ValueError) as error:
            raise UsageError(f"FileSpout cannot read {urls[0]}: {error}") from None
        self.system = found[0][0]
        self.patterns = [pattern for _, pattern in found]
        self.are_whole = has_buckets(self.system)
        self.is_s3 = self.are_whole and "s3" in self.system.protocol
        self.lists_flat = has_buckets(getattr(self.system, "fs", self.system))  # also behind one of fsspec's caches

    def matching(self, followed: bool = False) -> list[Entry]:
        return [entry for entry in self.by_path().values() if entry.size]

    def by_path(self) -> dict[str, Entry]:
        """Including empty files, but not the empty objects that stand for folders. Raises if no URL can be listed."""
        self.system.invalidate_cache()
        self.unlisted = {}
        entries = [
            Entry(path, _size_in(info), version=str([info[key] for key in VERSIONS if info.get(key) is not None][:1]))
            for pattern in self.patterns
            for path, info in self._listed(pattern).items()
            if info["type"] == "file" and not _is_skipped(path, pattern)
        ]
        if self.unlisted and all(_split_root(pattern)[0].rstrip("/") in self.unlisted for pattern in self.patterns):
            raise next(iter(self.unlisted.values()))
        return {entry.path: entry for entry in in_order(entries) if entry.size or not entry.path.endswith("/")}

    def is_deleted(self, path: str, pattern: str) -> bool:
        # In an object store, a folder disappears with its last file.
        root = pattern.partition("/")[0] if self.are_whole else _root_of(pattern, path)
        try:
            try:
                if self.system.info(path)["type"] == "file":
                    return False
            except FileNotFoundError as error:
                raise_unless_missing(error)
            if self.system.exists(root):
                return True
        except PermissionError:
            if not self.is_s3:
                raise
        if self.is_s3:  # a policy for one prefix forbids those questions, but allows a listing below the prefix
            folder, _, name = path.rpartition("/")
            with suppress(FileNotFoundError):  # the bucket is missing
                return path not in self.system.find(folder, prefix=name)
        raise OSError(ROOT_MISSING.format(root))

    def changed_at(self, entry: Entry) -> float:
        """It takes a request. 0 if the file system cannot tell."""
        try:
            return float(self.system.modified(entry.path).timestamp())
        except (NotImplementedError, OSError):
            return 0.0

    def is_growing(self, entry: Entry) -> bool:
        """Only HDFS can tell."""
        if not hasattr(self.system, "is_being_written"):
            return False
        with suppress(FileNotFoundError):
            return bool(self.system.is_being_written(entry.path) or self.system.size(entry.path) != entry.size)
        return False

    def open(self, entry: Entry) -> IO[bytes]:
        return open_remote(self.system, entry.path)

    def _listed(self, pattern: str) -> dict[str, Any]:
        root, wildcards = _split_root(pattern)
        with self._noting_failure(root):
            listing = self._glob(root, wildcards) if wildcards else self._find(pattern)
            return {path: info for path, info in listing.items() if not _is_hidden(path, pattern)}
        return {}

    def _find(self, path: str) -> Any:
        try:
            if (info := self.system.info(path))["type"] == "file":
                return {path: info}
        except PermissionError:
            if not self.is_s3:
                raise
            # s3fs first asks for an object with the name of the folder, which a policy for its contents forbids.
            self.system.ls(path)  # which raises FileNotFoundError if it is empty
        return self.system.find(path, detail=True) if self.lists_flat else self._walk(path, f"{path.rstrip('/')}/**")

    def _glob(self, root: str, wildcards: str) -> Any:
        pattern = root + wildcards
        if self.lists_flat and (not self.is_s3 or "**" in wildcards):
            try:
                return self.system.glob(pattern, detail=True)
            except PermissionError:
                if self.is_s3:
                    self.system.ls(root)  # as in `_find`
                raise
        # S3 can leave out the names that begin differently.
        first_name = wildcards.partition("/")[0] if self.is_s3 and wildcards[0] not in "*?[" else ""
        listing = self._walk(self.system._strip_protocol(root), pattern, first_name)
        matches = compile_glob(pattern).match
        return {path: info for path, info in listing.items() if matches(path)}

    def _walk(self, folder: str, pattern: str, name: str = "") -> dict[str, Any]:
        """List a folder and those below it that may have matches. fsspec would take a failure for an empty folder."""
        system = self.system
        files = {}
        with self._noting_failure(folder):
            infos = system.glob(f"{folder}/{name}", detail=True).values() if name else system.ls(folder, detail=True)
            for info in infos:
                path = info["name"].rstrip("/")
                if info["type"] != "directory":
                    files[info["name"]] = info
                elif path != folder.rstrip("/") and _may_contain(path, pattern):
                    files |= self._walk(path, pattern)
        return files

    @contextmanager
    def _noting_failure(self, folder: str) -> Iterator[None]:
        """End the block if the folder is missing or cannot be listed. Only a network error ends the whole listing."""
        try:
            try:
                yield
            except FileNotFoundError as error:
                raise_unless_missing(error)
        except Exception as error:  # each driver raises its own errors
            if is_network(error) and not status_of(error):  # each further request might have to time out
                raise
            self.unlisted[folder.rstrip("/")] = name_failure(f"cannot list {folder.rstrip('/')}", error)


Files = LocalFiles | RemoteFiles


def is_within(path: str, folders: Iterable[str]) -> bool:
    return any(folder in ("", ".") or f"{path}/".startswith(f"{folder}/") for folder in folders)


def in_order(entries: Iterable[Entry]) -> list[Entry]:
    """By name, with part-9 before part-10."""
    return sorted(entries, key=lambda entry: re.sub(r"\d+", lambda digits: digits[0].zfill(20), entry.path))


def would_match(pattern: Sequence[str], path: Sequence[str]) -> bool:
    """Whether a glob or a folder would include a file that may not exist yet. Both are split at their slashes."""
    if not pattern:
        return not any(name.startswith(NOT_DATA) for name in path)
    if not path:
        return False
    is_visible = not path[0].startswith(".") or pattern[0].startswith(".")
    if pattern[0] == "**":
        return would_match(pattern[1:], path) or (is_visible and would_match(pattern, path[1:]))
    is_match = path[0] == pattern[0] or (is_visible and fnmatch.fnmatchcase(path[0], pattern[0]))
    return is_match and would_match(pattern[1:], path[1:])


def _match_in(folder: str, name: str) -> list[str]:
    """Expand the last part of a glob, which may end with a slash, in a local folder."""
    if name.rstrip("/") == "**":
        return list(walk_visible(folder, with_files=name == "**"))
    return glob.glob(f"./{name}", root_dir=folder) if name else []


def _split_glob(pattern: str) -> Iterator[tuple[str, str, str]]:
    """Split a glob at each name that a listing would show, last first: ("logs/*/*", "app", "/*.log"), for example."""
    for name in reversed(list(re.finditer(r"(?<![^/])[^./][^/]*", pattern))):
        if name[0] != "**" and glob.has_magic(pattern[: name.end()]):
            yield pattern[: name.start()] + "*", name[0], pattern[name.end() :]


def _split_root(pattern: str) -> tuple[str, str]:
    """Split a remote pattern before the first name that has a wildcard."""
    wildcard = re.search(r"[^/]*\*" if "://" in pattern else r"[^/]*[*?[]", pattern)
    return (pattern[: wildcard.start()], pattern[wildcard.start() :]) if wildcard else (pattern, "")


def _may_contain(folder: str, pattern: str) -> bool:
    wanted = pattern.lstrip("/").split("/")
    names = folder.lstrip("/").split("/")
    if "**" in wanted:
        wanted = wanted[: wanted.index("**")]
    elif len(names) >= len(wanted):
        return False
    return all(map(fnmatch.fnmatchcase, names, wanted)) and not _is_hidden(folder, pattern)


def _is_hidden(path: str, pattern: str) -> bool:
    return any(name.startswith(NOT_DATA) and name not in pattern.split("/") for name in path.split("/"))


def _size_in(info: Mapping[str, Any]) -> int:
    return -1 if info["size"] is None else info["size"]


def _root_of(pattern: str, path: str) -> str:
    """The deepest folder above `path` that the pattern names without a wildcard."""
    folder = os.path.dirname(path)
    while folder.strip("/") and not f"{pattern}/".startswith(f"{folder}/"):
        folder = os.path.dirname(folder)
    return folder


def _is_skipped(path: str, pattern: str) -> bool:
    """Whether the name is that of an unfinished transfer or a desktop's file, and the pattern does not ask for it."""
    return bool(UNFINISHED.search(path) or OF_DESKTOP.search(path)) and not pattern.endswith(path.rpartition(".")[2])


def _unless_gone(error: OSError) -> None:
    if not isinstance(error, FileNotFoundError):
        raise error
