"""Decodes the small files that people edit, such as settings and secrets, on whichever system they were saved."""

from __future__ import annotations

import codecs


def decode_text(data: bytes, errors: str = "strict") -> str:
    """UTF-8, or UTF-16 as PowerShell writes it, without byte order mark. Raises UnicodeDecodeError.

    If all lines end in CRLF, that becomes LF. Otherwise a CR is content, which matters in a secret.
    """
    is_utf16 = len(data) > 2 and data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    text = data.decode("utf-16" if is_utf16 else "utf-8-sig", errors)
    return text.replace("\r\n", "\n") if text.count("\r\n") == text.count("\n") else text
