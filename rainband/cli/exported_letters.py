"""`rainband dead-letters --discard --exported`: delete exactly the dead letters of which there is a copy.

The newest exported id would not do as a limit. An export may be partial, and ids follow the clocks of several hosts.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click
import msgspec

from rainband.cli.text.output import print_result
from rainband.errors import UsageError

if TYPE_CHECKING:
    from rainband.client.running import Running

IDS_MAX = 5000  # of one request. The workers' answers repeat them, and must fit into a heartbeat
HOW_TO_EXPORT = "Nothing was discarded. Export with: rainband dead-letters NAME --json > FILE"


class ExportedLetter(msgspec.Struct):
    """The fields of an exported `StoredLetter` that a discard needs."""

    id: str
    late: bool = False


class Export(msgspec.Struct):
    """The output of `rainband dead-letters --json`."""

    letters: list[ExportedLetter]


def read_exported_ids(path: Path, late: bool = False) -> set[str]:
    """Return the ids in an export. Raises UsageError unless the file is a complete export of dead letters."""
    try:
        export = msgspec.convert(json.loads(path.read_bytes()), Export)  # `json` also detects a shell's UTF-16
    except OSError as error:
        raise UsageError(f"cannot read {path}: {error.strerror}", HOW_TO_EXPORT) from error
    except (ValueError, RecursionError, msgspec.ValidationError) as error:
        raise UsageError(f"{path} is not a complete export of dead letters: {error}", HOW_TO_EXPORT) from error
    if any(letter.late != late for letter in export.letters):
        what, fix = ("dead letters", "Remove --late") if late else ("late rows", "Add --late")
        raise UsageError(f"{path} has {what}, so nothing was discarded", fix)
    return {letter.id for letter in export.letters}


def discard_exported(running: Running, path: Path, component: str | None, yes: bool, as_json: bool, late: bool) -> None:
    """Discard those of the exported dead letters that are still stored, and ask first in a terminal."""
    exported = read_exported_ids(path, late)
    noun = "late rows" if late else "dead letters"
    stored = running.dead_letters(late, component=component, whole=False)
    if stored.silent:
        raise UsageError(f"{', '.join(stored.silent)} did not respond, so nothing was discarded", "Try again")
    ids = [letter.id for letter in stored.letters if letter.id in exported and component in (None, letter.component)]
    question = f"Permanently delete {len(ids):,} of the {stored.kept:,} {noun} of {component or running.name}?"
    if ids and not yes and sys.stdin.isatty() and not click.confirm(question, err=True):
        print_result(as_json, {"discarded": 0}, "nothing was discarded")
        return
    count = 0
    for start in range(0, len(ids), IDS_MAX):
        count += running.discard_dead_letters(ids=ids[start : start + IDS_MAX], late=late).discarded
    summary = f"{count:,} of {len(exported):,} exported {noun} discarded; {stored.kept - count:,} not discarded"
    print_result(as_json, {"discarded": count}, summary)
