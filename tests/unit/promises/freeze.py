"""Stores what a release promises, with that release installed: python tests/unit/promises/freeze.py COMMIT

It needs the servers of `make test-deps`, and takes a few minutes. The folder that it writes never changes after that.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
# A job is imported, because the classes of a script would be stored as bytecode, which fits one Python only.
WRITE = "import sys, pathlib, {0}; {0}.write_samples(*map(pathlib.Path, sys.argv[1:]))"


def output(*arguments, path, cwd=None):
    environment = {**os.environ, "PYTHONPATH": str(path)}
    return subprocess.check_output([sys.executable, *arguments], env=environment, cwd=cwd)


def freeze(job, target):
    with tempfile.TemporaryDirectory(prefix="sample-") as work:
        project = tempfile.mkdtemp(dir=work)
        shutil.copy(HERE / "job" / f"{job}.py", project)
        output("-c", WRITE.format(job), work, target, path=ROOT / "examples", cwd=project)


if __name__ == "__main__":
    (target := HERE / "releases" / sys.argv[1]).mkdir()
    (target / "surface.txt").write_bytes(output(HERE / "surface.py", path=ROOT))
    for job in sorted(HERE.glob("job/*_job.py")):
        freeze(job.stem, target)
