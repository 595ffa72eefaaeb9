"""Programs from conda-forge, which micromamba installs on their first use, into ~/.cache."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from servers import Unavailable
from servers.maven import SERVERS


def conda_program(name: str, package: str, version: str, cache: Path = SERVERS, *, prefers_path: bool = True) -> str:
    """The path of a program. With `prefers_path`, one on the PATH is used, whatever its version. Raises Unavailable."""
    prefix = cache / f"{package}-{version}"
    if found := (prefers_path and shutil.which(name)) or shutil.which(name, path=prefix / "bin"):
        return found
    if shutil.which("micromamba") is None:
        raise Unavailable(f"there is no {name}: install {package}, or micromamba")
    argv = ["micromamba", "create", "-q", "-y", "-p", str(prefix), "-c", "conda-forge", f"{package}={version}"]
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Unavailable(f"micromamba failed: {(done.stdout + done.stderr).strip()[-400:]}")
    return str(prefix / "bin" / name)
