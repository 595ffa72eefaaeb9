"""What a test needs beside Python. `make test-deps` installs it; no test does.

Without it a test is skipped with the reason. Where CI is set it fails, so that green means tested.
"""

import os
import shutil
from pathlib import Path

import pytest
from servers import Unavailable

CACHE = Path(os.environ.get("XDG_CACHE_HOME", "~/.cache")).expanduser() / "rainband-tests"
SERVER_ZONE = "America/New_York"


def missing(reason):
    message = f"{reason}; see make test-deps"
    if os.environ.get("CI"):
        pytest.fail(message, pytrace=False)
    pytest.skip(message, allow_module_level=True)


def program(name):
    """The path of an installed program."""
    return shutil.which(name) or shutil.which(name, path="/usr/sbin") or missing(f"there is no {name}")


def started(make):
    """The server that `make` returns. A database gets a zone other than UTC, where a shifted time would show."""
    try:
        server = make()
    except Unavailable as error:
        missing(error)
    if hasattr(server, "time_zone"):
        server.time_zone = SERVER_ZONE
    return server
