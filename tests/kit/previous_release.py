"""Takes the code of the previous release from the git history, so that tests can run it beside this one."""

import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from kit.releases import RELEASES

ROOT = Path(__file__).parents[2]
OWN_LIBRARIES = ROOT / ".venv" / "previous"  # make installs tests/previous-release.txt there


@dataclass(frozen=True)
class Release:
    """The package and the examples of a commit, uncompiled, in `folder`."""

    folder: Path

    @property
    def version(self):
        return re.search(r'^VERSION = "(.+)"', (self.folder / "rainband" / "build.py").read_text(), re.MULTILINE)[1]

    @property
    def prefix(self):
        """Makes a command run this release with its own sqlglot. Many processes import it, so it caches bytecode."""
        path = os.pathsep.join(filter(None, [str(self.folder), str(OWN_LIBRARIES), os.environ.get("PYTHONPATH")]))
        return ["env", "-u", "PYTHONDONTWRITEBYTECODE", f"PYTHONPATH={path}"]


@pytest.fixture(scope="session", params=RELEASES[-1:])
def previous_release(request, tmp_path_factory):
    """The previous release. Without the git history, the test is skipped, or fails if CI is set."""
    command = ["git", "archive", request.param, "rainband", "examples"]
    try:
        archive = subprocess.check_output(command, cwd=ROOT)
    except OSError, subprocess.CalledProcessError:
        stop = pytest.fail if os.environ.get("CI") else pytest.skip
        stop(f"it needs the commit {request.param} from the git history; see git fetch --unshallow")
    folder = tmp_path_factory.mktemp("release")
    subprocess.run(["tar", "-x"], input=archive, cwd=folder, check=True)
    return Release(folder)
