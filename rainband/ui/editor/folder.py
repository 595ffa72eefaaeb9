"""The folder of flows. Flows and their modules are read and written only through here, and only inside it."""

from __future__ import annotations

import os
import re
import shutil
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import sha256
from pathlib import Path

from rainband.core.config.text import decode_file, find_encoding
from rainband.core.storage.local_files import replace_file
from rainband.errors import NotAllowed, Refused, UsageError
from rainband.ui.editor.flow import Flow
from rainband.ui.editor.records import FlowFile

NAME = re.compile(r"[^\W_](?:[\w. -]{0,98}[\w])?")
DATA = re.compile(r"\.(jsonl?|ndjson|geojson|csv|tsv|parquet|avro|log|txt)(\.\w{2,3})?$", re.IGNORECASE)
DATA_MAX = 200


class FileChanged(Refused):
    """The file is not the one that was opened."""

    code = "file_changed"


def version_of(data: bytes | None) -> str:
    return "" if data is None else sha256(data).hexdigest()[:24]


class Folder:
    """Its methods raise UsageError for a wrong name, NotAllowed for a link that leads outside, and Refused."""

    def __init__(self, path: Path) -> None:
        self.path = path.resolve()
        self._seen: dict[Path, str] = {}
        self._lock = threading.Lock()

    def flows(self) -> list[str]:
        files = [file for file in self.path.glob("*.sql") if self._is_inside(file) and file.is_file()]
        return sorted([file.stem for file in files if NAME.fullmatch(file.stem)], key=str.lower)

    def data(self) -> list[str]:
        """Files that a source could read, here and one level below."""
        files = [
            file for pattern in ("[!.]*", "[!.]*/[!.]*") for file in self.path.glob(pattern) if DATA.search(file.name)
        ]
        return sorted([str(file.relative_to(self.path)) for file in files])[:DATA_MAX]

    def file(self, name: str, is_module: bool = False) -> Path:
        if is_module and all(part.isidentifier() for part in name.split(".")) and len(name) <= 100:
            return self.inside(name.replace(".", "/") + ".py")
        if is_module or not NAME.fullmatch(name):
            fix = "Use letters, digits, - and _, and no folder"
            raise UsageError(f"{name!r:.80} is not a valid {'module' if is_module else 'flow'} name", fix)
        return self.inside(f"{name}.sql")

    def inside(self, relative: str) -> Path:
        if not self._is_inside(self.path / relative):
            raise NotAllowed(f"{relative} is a link that leads out of {self.path}", "Put the file itself there")
        return Path(os.path.realpath(self.path / relative))

    def _is_inside(self, file: Path) -> bool:
        return Path(os.path.realpath(file)).is_relative_to(self.path)

    def check_modules(self, text: str) -> None:
        """Raises NotAllowed if a function of the flow would be imported through a link that leads outside."""
        flow = Flow(text)
        for function in flow.functions.values():
            parts = [part for part in flow.module_of(function).split(".") if part.isidentifier()]
            for end in range(1, len(parts) + 1):
                for suffix in ("", ".py", "/__init__.py"):
                    self.inside("/".join(parts[:end]) + suffix)

    def open(self, name: str, is_module: bool = False) -> FlowFile:
        file = self.file(name, is_module)
        data = self._read(file)
        self._seen[file] = version_of(data)
        return FlowFile(name, decode_file(data or b"", file.name), version_of(data))

    def check_unchanged(self, file: Path, text: str, version: str | None, trusts_unseen: bool = False) -> None:
        """Raises FileChanged. Without a `version`, the file must be as it was when it was last opened or saved."""
        data = self._read(file)
        expected = self._seen.get(file, version_of(data) if trusts_unseen else "") if version is None else version
        if data is not None and version_of(data) != expected and data != text.encode(find_encoding(data)):
            what = "has changed on disk since it was opened" if expected else "already exists"
            raise FileChanged(f"{file.name} {what}", "Open it again, or overwrite it")

    def save(self, name: str, text: str, version: str | None, overwrite: bool, is_module: bool = False) -> FlowFile:
        """The file keeps its encoding. Raises FileChanged."""
        file = self.file(name, is_module)
        with self._lock:
            if not overwrite:
                self.check_unchanged(file, text, version)
            before = self._read(file)
            data = text.encode(find_encoding(b"" if is_module else before or b""))
            if data != before:
                self.write(file, data)
            self._seen[file] = version_of(data)
        return FlowFile(name, text, version_of(data))

    def write(self, file: Path, data: bytes) -> None:
        """After a crash, the file has either its old or its new content."""
        part = file.with_name(f".rainband-{file.name}.tmp")
        with self._explain_write_errors():
            file.parent.mkdir(exist_ok=True)
            with replace_file(file, part=part) as output:
                output.write(data)
                if file.exists():
                    shutil.copymode(file, part)

    @contextmanager
    def scratch(self, data: bytes, suffix: str) -> Iterator[Path]:
        """A hidden file in the folder, for the time of the block."""
        with (
            self._explain_write_errors(),
            tempfile.NamedTemporaryFile(suffix=suffix, prefix=".rainband-", dir=self.path) as file,
        ):
            file.write(data)
            file.flush()
            yield Path(file.name)

    @contextmanager
    def _explain_write_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise Refused(
                f"cannot write to {self.path}: {error.strerror}", "Check its permissions and its disk"
            ) from None

    def _read(self, file: Path) -> bytes | None:
        try:
            return file.read_bytes()
        except FileNotFoundError:
            return None
        except OSError as error:
            raise Refused(f"cannot read {file}: {error.strerror}") from None
