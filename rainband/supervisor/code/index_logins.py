"""Keeps tokens out of a topology's requirements, which Nimbus stores and shows to its clients."""

from __future__ import annotations

import netrc
import os
import re
import shutil
import subprocess
from collections.abc import Iterable
from urllib.parse import unquote, urlsplit

from rainband.errors import UsageError
from rainband.errors.passwords import QUERY_PASSWORD, has_password
from rainband.packaging.requirements import SOURCE

USER_ALONE = re.compile(r"https?://(?!\$\{\w+\}@)([^/\s:]+)@(\S+)")
FIXED_USERS = ("__token__", "aws", "oauth2accesstoken", "VssSessionToken")  # of the registries' keyring plugins
KEYRING_S = 60


def refuse_tokens(lines: Iterable[str]) -> None:
    """Check that no URL contains a literal secret. Raises UsageError.

    A user name without a password looks like a token. It counts as a name only if its password is stored elsewhere.
    """
    for line in lines:
        login = USER_ALONE.search(line)
        query = QUERY_PASSWORD.search(line) if SOURCE.fullmatch(line) else None
        has_token = login is not None and not _is_user_name(unquote(login[1]), login[0])
        if has_token or has_password(line) or (query is not None and "${" not in query[0]):
            host = re.search(r"://(?:[^/\s]*@)?([^/\s?]*)", line)
            raise UsageError(
                f"the requirements have a token in the URL of {host[1] if host else 'an index'}, "
                "which Nimbus would store",
                "Put it into ~/.netrc or a keyring, or write ${NAME} and set that variable on each host",
            )


def _is_user_name(user: str, url: str) -> bool:
    host = urlsplit(url).hostname or ""
    return user in FIXED_USERS or _is_in_netrc(user, host) or _is_in_keyring(user, url)


def _is_in_netrc(user: str, host: str) -> bool:
    try:
        entry = netrc.netrc(os.environ.get("NETRC") or os.path.expanduser("~/.netrc")).authenticators(host)
    except OSError, netrc.NetrcParseError:
        return False
    return entry is not None and entry[0] == user and bool(entry[2])


def _is_in_keyring(user: str, url: str) -> bool:
    """Ask the `keyring` command as uv does: first for the URL, and then for its host."""
    keyring = shutil.which("keyring")
    if keyring is None:
        return False
    parts = urlsplit(url)
    host = parts.netloc.rpartition("@")[2]
    for service in parts._replace(netloc=host).geturl(), host:
        try:
            answer = subprocess.run([keyring, "get", service, user], input=b"", capture_output=True, timeout=KEYRING_S)
        except OSError, subprocess.TimeoutExpired:
            return False
        if answer.returncode == 0 and answer.stdout.strip():
            return True
    return False
