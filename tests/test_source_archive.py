"""The source archive has all that a compiled install needs."""

import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

ROOT = Path(__file__).parents[1]


def test_it_has_every_file_of_the_package_and_its_build(tmp_path):
    # It is built from a copy, because the file list of an old egg-info would hide a missing file.
    shutil.copytree(
        ROOT / "rainband", tmp_path / "rainband", ignore=shutil.ignore_patterns("__pycache__", "*.so", ".*")
    )
    (tmp_path / "tests").mkdir()
    for name in "setup.py", "setup.cfg", "pyproject.toml", "README.md", "LICENSE":
        shutil.copy(ROOT / name, tmp_path)
    for path in ROOT.glob("tests/requirements*.txt"):
        shutil.copy(path, tmp_path / "tests")
    needed = {str(path.relative_to(tmp_path)) for path in tmp_path.rglob("*") if path.is_file()}

    build = "from setuptools import build_meta; build_meta.build_sdist('dist')"
    subprocess.run([sys.executable, "-c", build], cwd=tmp_path, check=True, stdout=subprocess.DEVNULL)

    (path,) = tmp_path.glob("dist/*.tar.gz")
    with tarfile.open(path) as archive:
        assert needed - {name.partition("/")[2] for name in archive.getnames()} == set()
