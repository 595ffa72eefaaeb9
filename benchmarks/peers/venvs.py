"""Each peer's packages in a virtual environment of its own below the cache directory, at an exact version."""

from __future__ import annotations

import subprocess
import sys
import sysconfig
from pathlib import Path

from benchmarks.peers.corpus import cache_dir

# The Python for each peer whose pinned release has no build for ours. uv finds or downloads it.
OLDER_PYTHONS = {"apache-flink": "3.11", "bytewax": "3.11"}


def python_with(package: str, version: str, *others: str) -> Path:
    """The interpreter of a venv that holds this version and `others`; made and filled on first use.

    Benchmarks share the venv of a peer, and each adds the `others` that it needs.
    """
    wanted = {f"{package}=={version}", *others}
    older = OLDER_PYTHONS.get(package)
    home = cache_dir("venvs") / f"{package}-{version}-py{older or sysconfig.get_python_version()}"
    python, stamp = home / "bin" / "python", home / "installed"
    installed = set(stamp.read_text().split()) if stamp.exists() else set()
    if wanted <= installed:
        return python
    if not installed:
        create = [sys.executable, "-m", "uv", "venv", "--quiet", "--clear", "--seed", "--no-project"]
        subprocess.run([*create, "--python", older or sys.executable, str(home)], check=True)
    packages = sorted(wanted | installed)
    subprocess.run([str(python), "-m", "pip", "install", "--quiet", *packages], check=True, stdout=sys.stderr)
    stamp.write_text(" ".join(packages))
    return python
