"""Gives each flow a topology of its own, although flows have freer names than topologies."""

from __future__ import annotations

import re
import threading
from collections.abc import Callable
from contextlib import suppress
from hashlib import sha256

import msgspec

from rainband.errors import Refused
from rainband.sql.topology import component_name
from rainband.ui.editor.folder import Folder
from rainband.ui.editor.running import differences

RECORD = ".rainband-topologies.json"

ReadScript = Callable[[str], str | None]
"""Returns the SQL of a topology: "" if it was killed, and None if there is no such topology of SQL."""


def make_unique_name(flow: str) -> str:
    """Return a topology name that no other flow gives."""
    readable = component_name(flow) if re.search("[A-Za-z0-9]", flow) else "flow"
    return f"{readable}-{sha256(flow.encode(errors='replace')).hexdigest()[:8]}"


class TopologyNames:
    """Finds the topology of a flow. It has the flow's name if that is valid and free, and otherwise a unique one.

    A deploy records the name in the folder. `rainband submit` records nothing, and only drops the characters that a
    topology name cannot have. Of the flows that it would give one name, the one most like the running SQL keeps it.
    """

    def __init__(self, folder: Folder) -> None:
        self.folder = folder
        self._lock = threading.Lock()

    def find(self, flow: str, read_script: ReadScript) -> str:
        """Return the name of the flow's topology, which need not exist yet. Raises what `read_script` raises."""
        recorded = self._read()
        if flow in recorded:
            return recorded[flow]
        short_name = component_name(flow)
        if short_name in recorded.values():
            return make_unique_name(flow)
        rivals = [name for name in self.folder.flows() if name not in recorded and component_name(name) == short_name]
        owner = short_name
        if set(rivals) - {short_name} and (script := read_script(short_name)) is not None:
            owner = min(rivals, key=lambda rival: self._rank(rival, script))
            with suppress(Refused):  # a folder that cannot be written cannot get a new rival either
                self.record(owner, short_name)
        return short_name if flow == owner else make_unique_name(flow)

    def record(self, flow: str, topology: str) -> None:
        with self._lock:
            recorded = self._read()
            if flow not in recorded:
                document = msgspec.json.encode({**recorded, flow: topology})
                self.folder.write(self.folder.inside(RECORD), msgspec.json.format(document) + b"\n")

    def _rank(self, flow: str, script: str) -> tuple[int, float]:
        """The number of steps that differ from `script`, and then the age of the file."""
        file = self.folder.file(flow)
        changed = differences(script, file.read_text(errors="replace")) if script else ()
        return len(changed), file.stat().st_mtime

    def _read(self) -> dict[str, str]:
        file = self.folder.inside(RECORD)
        try:
            return msgspec.json.decode(file.read_bytes(), type=dict[str, str])
        except FileNotFoundError:
            return {}
        except (OSError, msgspec.DecodeError) as error:
            fix = "It maps each deployed flow to its topology. Correct it, or delete it"
            raise Refused(f"cannot read {file}: {error}", fix) from None
