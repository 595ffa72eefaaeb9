"""Packages travel with a topology, by a real uv and a folder of wheels."""

import hashlib
import json
import os
import subprocess
import sys
import zipfile

import pytest

from kit.chaos import wait
from rainband import Client
from rainband.errors import Refused, UsageError
from rainband.packaging.requirements import read_header, read_requirements
from rainband.supervisor.embedded import EmbeddedCluster
from rainband.supervisor.environments import build, packages_of, resolve

JOB = """# /// script
# dependencies = ["rainband", "greeting==1"]
# ///
from pathlib import Path
import greeting
from rainband import Spout, TopologyBuilder

class Greet(Spout):
    outputs = ("text",)

    def next_tuple(self):
        Path({seen!r}).write_text(greeting.TEXT)
        self.finish()

builder = TopologyBuilder("greet")
builder.set_spout("greet", Greet())
topology = builder.create_topology()
"""


def make_wheel(folder, name, version):
    folder.mkdir(parents=True, exist_ok=True)
    with zipfile.ZipFile(folder / f"{name}-{version}-py3-none-any.whl", "w") as wheel:
        info = f"{name}-{version}.dist-info"
        wheel.writestr(f"{name}.py", f"TEXT = 'version {version}'")
        wheel.writestr(f"{info}/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n")
        wheel.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr(f"{info}/RECORD", "")


def test_workers_get_the_packages_and_a_failed_build_changes_nothing(tmp_path):
    project, seen = tmp_path / "project", tmp_path / "seen"
    for version in (1, 2):
        make_wheel(project / "my wheels", "greeting", version)
    seen.touch()
    (project / "job.py").write_text(JOB.format(seen=str(seen)))
    (project / "newest.txt").write_text("greeting  # as PowerShell saves it\r\n", encoding="utf-16")
    with EmbeddedCluster(tmp_path / "cluster") as cluster, Client(cluster.address) as client:

        def submit(*more):
            words = ["submit", "job.py", "--wheels", "my wheels", "--nimbus", cluster.address, *more]
            variables = {**os.environ, "XDG_CACHE_HOME": str(tmp_path / "cache")}
            argv = [sys.executable, "-P", "-m", "rainband", *words]
            return subprocess.run(argv, cwd=project, env=variables, capture_output=True, text=True)

        done = submit()
        assert done.returncode == 0, done.stderr
        wait(lambda: seen.read_text() == "version 1")
        before = [topology.topology_id for topology in client.topologies()]
        (project / ".rainbandignore").write_text("greeting-2*")
        for how in (["--replace"], ["--name", "other"]):
            done = submit("--requirements", "newest.txt", *how)
            assert done.returncode == 3
            assert "cannot install the requirements" in done.stderr
        assert [topology.topology_id for topology in client.topologies()] == before
        (project / ".rainbandignore").unlink()
        (project / "pyproject.toml").write_text('[project]\nname = "job"\ndependencies = ["rainband"]')
        (project / "locked.txt").write_text(f"greeting==2 --hash=sha256:{'0' * 64}")
        files = [f"--requirements={name}" for name in ("newest.txt", "pyproject.toml", "locked.txt")]
        done = submit(*files, "--replace", "--json")
        assert done.returncode == 0
        assert "skips the check of hashes" in json.loads(done.stdout)["warnings"][0]
        wait(lambda: seen.read_text() == "version 2")
    assert len(list(tmp_path.glob("cluster/*/environments/*"))) == 2


def test_a_library_of_rainband_is_not_replaced_by_an_old_one(tmp_path):
    make_wheel(tmp_path, "msgspec", "0.1")
    with pytest.raises(Refused, match="rainband needs msgspec>="):
        resolve(["msgspec==0.1", "--no-index", "--find-links ."], tmp_path)


def test_mistakes_in_the_lists_are_named(tmp_path):
    (tmp_path / "list").write_text("-i https://me:hunter2@localhost/simple")
    with pytest.raises(UsageError, match="has a password"):
        read_requirements(tmp_path / "list")
    (tmp_path / "job.py").write_bytes(b"\xef\xbb\xbf# /// script\r\n# dependencies = [numpy]\r\n# ///\r\n")
    with pytest.raises(UsageError, match="is not TOML"):
        read_header(tmp_path / "job.py")


def test_the_hashes_of_a_locked_file_are_checked(tmp_path):
    make_wheel(folder := tmp_path / "my locks", "My_Greeting", 1)
    right, wrong = hashlib.sha256(next(folder.iterdir()).read_bytes()).hexdigest(), "0" * 64
    (tmp_path / "all.txt").write_text("-r my locks/lock.txt")
    (folder / "limits.txt").write_text("my-greeting<2")

    def install(digest):
        lines = ["--no-index", "-f .", "-c limits.txt", "--require-hashes", "-e .", "# from C:\\"]
        for pin in "my.greeting==1 ; python_version > '3'", "rainband==0.5.0":
            lines += [f"{pin} \\", f"  --hash=sha256:{wrong} \\", f"  --hash=sha256:{digest}", "  # via job"]
        (folder / "lock.txt").write_text("\r\n".join(lines))
        return build(resolve(read_requirements(tmp_path / "all.txt"), tmp_path), tmp_path, tmp_path / "cache")

    assert (packages_of(install(right)) / "My_Greeting.py").exists()
    with pytest.raises(Refused, match="Hash mismatch"):
        install(wrong)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("[project", "cannot read"),
        ('project.dependencies = "numpy"', "Expected `array`"),
        ('project.dynamic = ["dependencies"]', "does not list"),
        ('tool.poetry.dependencies.numpy = "*"', "poetry export"),
        ('project.name = "job"\ntool.poetry.dependencies.numpy = "*"', "only under .tool.poetry."),
        ('project.dependencies = ["My_Lib>1"]\ntool.uv.sources.my-lib.path = "../lib"', "takes my-lib from"),
    ],
)
def test_a_pyproject_that_cannot_be_followed_is_rejected(tmp_path, text, problem):
    (tmp_path / "pyproject.toml").write_text(text)
    with pytest.raises(UsageError, match=problem):
        read_requirements(tmp_path / "pyproject.toml")


@pytest.mark.parametrize("setting", ['[[tool.uv.index]]\nurl = "{}"', '[tool.uv]\nextra-index-url = ["{}"]'])
def test_supervisors_use_the_index_of_a_pyproject_that_is_not_uploaded(tmp_path, setting):
    make_wheel(tmp_path / "index" / "greeting", "greeting", 1)
    (wheel,) = (tmp_path / "index" / "greeting").iterdir()
    wheel.with_name("index.html").write_text(f'<a href="{wheel.name}">{wheel.name}</a>')
    url = (tmp_path / "index").as_uri()
    (project := tmp_path / "project").mkdir()
    lines = ["[project]", 'name = "job"', 'version = "1"', 'dependencies = ["greeting"]']
    (project / "pyproject.toml").write_text("\n".join([*lines, setting.format(url)]))
    pinned = resolve(read_requirements(project / "pyproject.toml"), project)
    assert pinned == [f"--extra-index-url {url}", "greeting==1"]
    assert (packages_of(build(pinned, tmp_path, tmp_path / "cache")) / "greeting.py").exists()
