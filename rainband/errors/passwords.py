"""Finds, hides and removes the passwords in URLs. Pure."""

from __future__ import annotations

import re

# People do not escape @ and / in passwords, so one ends at the last @. Digits before a path are a port.
URL_PASSWORD = re.compile(r"""(://[^\s:/"\[]{0,256}:)(?!\d{1,5}[/,'?])[^\s"]{0,2048}(?=@)""", re.ASCII)
QUERY_PASSWORD = re.compile(r"""([?&;][\w.-]{0,40}(?:password|passwd|pwd|secret|token)=)[^\s&;'"]+""", re.I | re.ASCII)
CREDENTIALS = re.compile(r"(?<=://)[^/]*@|[?&][^=&]*(?:pass|pwd|secret|token|key|sig)[^=&]*=[^&]*", re.IGNORECASE)


def without_passwords(text: str) -> str:
    """Replace the passwords in all URLs of a text: postgresql://shop:***@db/orders."""
    if "://" not in text:
        return text
    return QUERY_PASSWORD.sub(r"\1***", URL_PASSWORD.sub(r"\1***", text))


def has_password(text: str) -> bool:
    """Whether a URL in the text has a password before its host. A reference such as ${PASSWORD} is none."""
    return any(not match[0].removeprefix(match[1]).startswith("${") for match in URL_PASSWORD.finditer(text))


def without_credentials(url: str) -> str:
    """Remove a URL's login, and the parameters that may be secret. The generated names of sinks depend on it."""
    return CREDENTIALS.sub("", url)
