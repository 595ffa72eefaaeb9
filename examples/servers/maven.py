"""Fetches the jars of a server that is written in Java, on its first use."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from servers import Unavailable

SERVERS = Path(os.environ.get("XDG_CACHE_HOME", "~/.cache")).expanduser() / "rainband-servers"
PLUGIN = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1"
POM = """<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
<groupId>rainband.examples</groupId><artifactId>server</artifactId><version>1</version><packaging>pom</packaging>
<dependencyManagement><dependencies>{imported}</dependencies></dependencyManagement>
<dependencies>{dependencies}</dependencies></project>
"""
DEPENDENCY = "<dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>{}</dependency>"
EXCLUSION = "<exclusions><exclusion><groupId>{}</groupId><artifactId>{}</artifactId></exclusion></exclusions>"
# A POM can name further repositories, and Maven would ask them. This mirror replaces them with an empty folder.
ONLY_CENTRAL = """<settings><mirrors><mirror>
<id>no-other-repositories</id><mirrorOf>*,!central</mirrorOf><url>{}</url>
</mirror></mirrors></settings>
"""


def fetch_jars(cache: Path, *artifacts: str, bom: str = "", without: str = "") -> str:
    """The class path of artifacts such as `group:name:version`, which are kept in `cache`. Raises Unavailable.

    The artifact `bom` chooses the versions of their dependencies. `without` is the `group:name` of one to leave out.
    """
    _check_programs()
    jars = cache / "jars"
    if not jars.is_dir():
        cache.mkdir(parents=True, exist_ok=True)
        pom, fetched = cache / "pom.xml", cache / f"jars-{os.getpid()}"
        imported = DEPENDENCY.format(*bom.split(":"), "<type>pom</type><scope>import</scope>") if bom else ""
        exclusion = EXCLUSION.format(*without.split(":")) if without else ""
        dependencies = "".join([_format_dependency(each, exclusion) for each in artifacts])
        pom.write_text(POM.format(imported=imported, dependencies=dependencies))
        _run_maven(
            "-f", str(pom), f"{PLUGIN}:copy-dependencies", f"-DoutputDirectory={fetched}", "-DincludeScope=runtime"
        )
        with contextlib.suppress(OSError):  # another program was faster
            fetched.rename(jars)
    return f"{jars}/*"


def fetch_zip(folder: Path, artifact: str, packaging: str = "zip") -> Path:
    """Unpack an artifact such as `group:name:version` into `folder`, unless that exists. Raises Unavailable."""
    if not folder.is_dir():
        _check_programs()
        folder.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory() as temporary:
            _run_maven(f"{PLUGIN}:copy", f"-Dartifact={artifact}:{packaging}", f"-DoutputDirectory={temporary}")
            shutil.unpack_archive(next(Path(temporary).iterdir()), Path(temporary, "unpacked"))
            shutil.move(Path(temporary, "unpacked"), folder)
    return folder


def _format_dependency(artifact: str, exclusion: str) -> str:
    """A classifier may follow the version."""
    group, name, version, *classifiers = artifact.split(":")
    classifier = f"<classifier>{classifiers[0]}</classifier>" if classifiers else ""
    return DEPENDENCY.format(group, name, version, classifier + exclusion)


def _check_programs() -> None:
    for program in ("java", "mvn"):
        if shutil.which(program) is None:
            raise Unavailable(f"there is no {program}: install Java 25 and Maven")


def _run_maven(*arguments: str) -> None:
    """Run Maven so that it asks only Maven Central, or the mirror that is configured for it."""
    # Maven merges two files of settings. Ours takes the place of the global one only if the user has one too.
    level = "--global-settings" if Path("~/.m2/settings.xml").expanduser().exists() else "--settings"
    with tempfile.TemporaryDirectory() as temporary:
        settings = Path(temporary, "settings.xml")
        settings.write_text(ONLY_CENTRAL.format(Path(temporary, "empty").as_uri()))
        argv = ["mvn", "-q", "-B", level, str(settings), *arguments]
        done = subprocess.run(argv, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Unavailable(f"mvn failed: {(done.stdout + done.stderr).strip()[-400:]}")
