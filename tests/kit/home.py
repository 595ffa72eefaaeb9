"""A plugin that gives each run of the tests a home directory of its own, because clusters keep their key there."""

import os
import tempfile
from pathlib import Path

import pytest

SHARED = (".cache", ".config", ".local")  # the test servers, and the settings and packages of pip and uv


def pytest_configure(config):
    home = tempfile.TemporaryDirectory(prefix="rainband-home-")
    config.add_cleanup(home.cleanup)
    for name in SHARED:
        shared = Path(os.path.expanduser(f"~/{name}"))
        if os.path.isdir(shared):
            Path(home.name, name).symlink_to(shared.resolve())
    patch = pytest.MonkeyPatch()
    config.add_cleanup(patch.undo)
    patch.setenv("HOME", home.name)
    patch.delenv("RAINBAND_KEYS_DIR", raising=False)
