"""Reads which packages a topology needs, from a requirements file or a script's header (PEP 723), as lines for uv."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Sequence
from pathlib import Path

from rainband.config.text import decode_text
from rainband.errors import UsageError
from rainband.extras import requirements_of

FOLDER = "--find-links "
HEADER = re.compile(r"^# /// script\s*\n((?:#.*\n)*?)# ///\s*$", re.MULTILINE)
SOURCE = re.compile(r"(--no-index|--index-url|--extra-index-url|--find-links|-i|-f)[ =]*(.*)")
ITSELF = re.compile(r"rainband(?![\w.-])\s*(?:\[(.*?)\])?", re.IGNORECASE)
PASSWORD = re.compile(r"://[^/\s:]*:(?!\$\{)[^/\s]*@")


def read_requirements(file: Path) -> list[str]:
    """Raises UsageError."""
    return _tidied(_text_of(file).splitlines(), file)


def read_header(script: Path) -> list[str]:
    """The dependencies in the script's header, if it has one. Raises UsageError."""
    found = HEADER.search(script.read_text(encoding="utf-8-sig", errors="replace"))
    fix = 'Write: # dependencies = ["requests"]'
    try:
        listed = tomllib.loads(re.sub(r"(?m)^# ?", "", found[1])).get("dependencies", []) if found else []
    except tomllib.TOMLDecodeError as error:
        raise UsageError(f"the header '# /// script' of {script} is not TOML: {error}", fix) from None
    if not isinstance(listed, list):
        raise UsageError(f"the dependencies in the header of {script} are not a list", fix)
    return _tidied([str(line) for line in listed], script)


def _text_of(file: Path) -> str:
    try:
        return decode_text(file.read_bytes())
    except (OSError, UnicodeError) as error:
        raise UsageError(f"cannot read the requirements {file}: {getattr(error, 'strerror', error)}") from None


def _tidied(lines: Sequence[str], file: Path) -> list[str]:
    """Without comments, with absolute folders, and with the packages of rainband's extras in place of rainband."""
    found: list[str] = []
    for line in filter(None, [re.sub(r"(^|\s)#.*", "", line).strip() for line in lines]):
        source = SOURCE.fullmatch(line)
        if PASSWORD.search(line):
            raise UsageError(f"{file} has a password in a URL, which Nimbus would store", "Put it into ~/.netrc")
        if itself := ITSELF.match(line):
            found += [one for extra in re.findall(r"[\w-]+", itself[1] or "") for one in requirements_of(extra)]
        elif source and source[1] in ("-f", "--find-links") and "://" not in source[2]:
            found.append(f"{FOLDER}{(file.parent / source[2]).resolve()}")
        else:
            found.append(line)
    return found


def folder_in(line: str) -> Path | None:
    """The folder of wheels that a line names."""
    return Path(line.removeprefix(FOLDER)) if line.startswith(FOLDER) and "://" not in line else None


def as_uploaded(lines: Sequence[str], project: Path | None) -> list[str]:
    """Folders inside the project travel with it, so their paths become relative."""

    def moved(line: str) -> str:
        folder = folder_in(line)
        if folder is None or project is None or not folder.is_relative_to(project):
            return line
        return f"{FOLDER}{folder.relative_to(project)}"

    return [moved(line) for line in lines]
