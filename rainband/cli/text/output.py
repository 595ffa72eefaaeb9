"""Prints results on stdout (as text, tables or JSON) and each error as one line on stderr."""

from __future__ import annotations

import contextlib
import json
import logging
import re
import sys
import traceback
from collections.abc import Callable, Container, Iterator, Sequence
from itertools import zip_longest

from rainband.errors import InvalidTopology, RainbandError, UsageError
from rainband.errors.passwords import without_passwords


def print_json(document: object) -> None:
    """Print one JSON document on one line of stdout. NaN and infinities become null, because JSON lacks them."""
    from rainband.records.as_json import to_json

    sys.stdout.write(to_json(document) + "\n")
    sys.stdout.flush()


def print_text(text: str) -> None:
    """Print text for people on stdout, with escapes for the characters that its encoding lacks."""
    encoding = sys.stdout.encoding or "utf-8"
    sys.stdout.write(escape_controls(text).encode(encoding, "backslashreplace").decode(encoding) + "\n")
    sys.stdout.flush()


def print_result(as_json: bool, document: object, text: str) -> None:
    """Print the document with --json, and otherwise the text."""
    if as_json:
        print_json(document)
    else:
        print_text(text)


def print_note(text: str) -> None:
    """Print text for people on stderr: progress, warnings, and what to do next.

    If stderr is closed, the command continues without it.
    """
    with contextlib.suppress(OSError):
        sys.stderr.write(escape_controls(without_passwords(text)) + "\n")
        sys.stderr.flush()


def print_nothing(text: str) -> None:
    """With --json, only the result is printed."""


class DeployOutput:
    """Prints the lines of a deploy. With --json, it only collects the `warnings` for the final document."""

    def __init__(self, as_json: bool) -> None:
        self.as_json = as_json
        self.warnings: list[str] = []
        self.printed: list[str] = []  # the warnings that the client has logged
        self.announced: list[str] = []  # warnings that workers may report again, as notices
        self.report: Callable[[str], None] = print_nothing if as_json else print_text
        self.note: Callable[[str], None] = print_nothing if as_json else print_note
        self.warn: Callable[[str], None] = self.warnings.append if as_json else print_note
        self.caution = self.warn if as_json else self.report  # for warnings that belong to the report on stdout

    @contextlib.contextmanager
    def printing_log(self) -> Iterator[None]:
        """Print the warnings and the progress that the client logs during a deploy."""

        def print_warning(record: logging.LogRecord) -> bool:
            self.printed.append(record.getMessage())
            if record.getMessage() not in self.announced:
                self.warn(f"warning: {record.getMessage()}")
            return False  # so that no handler prints it again

        def print_progress(record: logging.LogRecord) -> bool:
            self.note(record.getMessage())
            return False

        log = logging.getLogger("rainband.deploy")
        progress_log = logging.getLogger("rainband.progress")
        log.addFilter(print_warning)
        progress_log.addFilter(print_progress)
        try:
            yield
        finally:
            log.removeFilter(print_warning)
            progress_log.removeFilter(print_progress)


def escape_controls(text: str) -> str:
    """Replace control characters by escapes such as \\x1b. Newlines and tabs are kept.

    Errors, logs and names come from user code and data. They must not control the terminal, for example move the
    cursor.
    """
    return text.translate(ESCAPES)


def one_line(text: str) -> str:
    """The text with each run of white space replaced by one blank."""
    return " ".join(text.split())


UNITS = {"": 1.0, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}
COMMANDING = [*range(0x20), *range(0x7F, 0xA0), 0x200E, 0x200F, *range(0x2028, 0x202F), *range(0x2066, 0x206A)]
SURROGATES = range(0xD800, 0xE000)  # they cannot be encoded, so writing them would raise
ESCAPES = {code: repr(chr(code))[1:-1] for code in [*COMMANDING, *SURROGATES] if chr(code) not in "\n\t"}


@contextlib.contextmanager
def keeping_warnings(warnings: list[str]) -> Iterator[None]:
    """An error takes the place of a command's JSON document, so it has to carry that document's warnings."""
    try:
        yield
    except RainbandError as error:
        vars(error)["earlier_warnings"] = warnings
        raise


def print_error(error: BaseException, as_json: bool, with_traceback: bool = False) -> int:
    """Print an error in one line, or as {code, message, fix}. Returns the exit code."""
    if with_traceback:
        print_note("".join(traceback.format_exception(error)).rstrip())
    code, message, fix, exit_code = _describe(error)
    if as_json:
        document = {"code": code, "message": message, "fix": fix}
        if isinstance(error, RainbandError) and error.subcode:
            document["reason"] = error.subcode
        if warnings := getattr(error, "earlier_warnings", None):
            document["warnings"] = warnings
        print_note(json.dumps(document))
    elif isinstance(error, InvalidTopology):
        for problem in error.problems:
            print_note(f"error: {one_line(problem)}")
        if fix:
            print_note(f"error: {one_line(fix)}")
    else:
        print_note(f"error: {one_line(f'{message}. {fix}' if fix else message)}")
    return exit_code


def format_table(rows: Sequence[Sequence[object]], header: Sequence[str]) -> str:
    """Format a table. A column is as wide as its widest cell, numbers are aligned to the right, and None is a dash."""
    numeric = {name for i, name in enumerate(header) if all(isinstance(row[i], int | float | None) for row in rows)}
    return lay_out_table(header, [[_cell(value) for value in row] for row in rows], right=numeric)


def lay_out_table(
    header: Sequence[str], rows: Sequence[Sequence[str]], *, right: Container[str], gap: int = 2, min_width: int = 0
) -> str:
    """Align texts in columns, with `gap` blanks between them. The columns named in `right` are aligned to the right."""
    from rich.cells import cell_len

    lines = [line for row in ([name.upper() for name in header], *rows) for line in _split_into_lines(row)]
    widths = [max(min_width, *map(cell_len, column)) for column in zip(*lines, strict=True)]

    def pad(text: str, name: str, width: int) -> str:
        blanks = " " * (width - cell_len(text))
        return blanks + text if name in right else text + blanks

    return "\n".join((" " * gap).join(map(pad, line, header, widths)).rstrip() for line in lines)


def _split_into_lines(row: Sequence[str]) -> Iterator[tuple[str, ...]]:
    """Return the cells of each line that a row takes. A cell with line breaks continues below itself."""
    return zip_longest(*[escape_controls(cell).expandtabs().split("\n") for cell in row], fillvalue="")


def parse_duration(text: str) -> float:
    """'10s', '2m', '1h', '0.5' (seconds) -> seconds. Raises UsageError."""
    found = re.fullmatch(r"(\d+(?:\.\d+)?)([smhd]?)", text.strip())
    if found is None:
        raise UsageError(f"{text!r} is not a duration", "Write 10s, 2m or 1h")
    return float(found[1]) * UNITS[found[2]]


def _describe(error: BaseException) -> tuple[str, str, str, int]:
    if isinstance(error, RainbandError):
        return error.code, error.message, error.fix, error.exit_code
    if isinstance(error, OSError) and error.strerror:
        named = f"{error.filename}: {error.strerror}" if error.filename else error.strerror
        return "os_error", named, "", 1
    return "internal", f"{type(error).__name__}: {error}", "Run again with -v for the traceback", 1


def _cell(value: object) -> str:
    if value is None:
        return "-"
    if isinstance(value, float):
        return f"{value:,.1f}"
    return f"{value:,}" if isinstance(value, int) and not isinstance(value, bool) else str(value)
