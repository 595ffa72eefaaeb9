"""Runs a Python command under the conditions of a Mac's user: python tools/as_mac_user.py -m pytest tests/unit

It is not root, may open 256 files, has its temporary folder behind a link, and loads the stand-in in tests/kit/macos.
"""

from __future__ import annotations

import os
import resource
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
OPEN_FILES = 256
# The user of this namespace has none of root's privileges, but owns root's files. A separate account could not reach
# a checkout, a Python or a cache under /root.
AS_USER = ["unshare", "--map-user=501", "--map-group=501"]


def choose_user() -> list[str]:
    """Return the start of a command that runs as a user other than root, if that is needed and possible."""
    if os.geteuid():
        return []
    probe = [*AS_USER, sys.executable, "-c", "import os, sys; sys.exit(not os.access(sys.argv[1], os.W_OK))", str(ROOT)]
    if shutil.which(AS_USER[0]) and subprocess.run(probe, check=False).returncode == 0:
        return AS_USER
    print("warning: running as root, because user namespaces are unavailable or root does not own this checkout")
    return []


def run(arguments: list[str]) -> int:
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    import_path = [str(ROOT / "tests" / "kit" / "macos"), os.environ.get("PYTHONPATH")]
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
        Path(scratch, "private").mkdir()
        Path(scratch, "var").symlink_to("private")
        variables = {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, import_path)), "TMPDIR": f"{scratch}/var"}
        return subprocess.run([*choose_user(), sys.executable, *arguments], env=variables, check=False).returncode


if __name__ == "__main__":
    sys.exit(run(sys.argv[1:]))
