"""Finds the encoding of text, and decodes the small files that people edit, such as settings and scripts."""

from __future__ import annotations

from json import detect_encoding

from rainband.errors import UsageError


def find_encoding(start: bytes) -> str:
    """Return the encoding that a byte order mark or the zeros of UTF-16 and UTF-32 show, and otherwise "utf-8"."""
    return detect_encoding(start)


def decode_text(data: bytes, errors: str = "strict") -> str:
    """UTF-8, or UTF-16 as PowerShell writes it, without byte order mark. Raises UnicodeDecodeError.

    If all lines end in CRLF, that becomes LF. Otherwise a CR is content, which matters in a secret.
    """
    text = data.decode(find_encoding(data), errors)
    return text.replace("\r\n", "\n") if text.count("\r\n") == text.count("\n") else text


def decode_file(data: bytes, name: object) -> str:
    """The text of the file `name`, with its own line ends. Raises UsageError, because no code page can be guessed."""
    try:
        return data.decode(find_encoding(data))
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise UsageError(f"{name} is not UTF-8, in line {line}", "Save it as UTF-8") from None
