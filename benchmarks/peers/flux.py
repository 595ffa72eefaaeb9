"""Storm's own Flux, and the real streamparse."""

from __future__ import annotations

import subprocess
from pathlib import Path

from benchmarks.peers.corpus import CACHE
from benchmarks.peers.storm_daemons import VERSION, StormDaemons, build
from benchmarks.peers.venvs import python_with

FLUX_JAR = CACHE / "storm" / f"flux-core-{VERSION}.jar"  # it also has the wrappers, storm.py and storm.js
# Later releases of the plugin also need the POMs of the jar's parents, which not every mirror has.
COPY_GOAL = "org.apache.maven.plugins:maven-dependency-plugin:2.8:copy"


def streamparse_python() -> Path:
    return python_with("streamparse", "5.0.1", "setuptools<80")


def fetch() -> None:
    """Everything that the comparisons with Storm need. FLUX_JAR comes last."""
    build()
    streamparse_python()
    if not FLUX_JAR.exists():
        wanted = [f"-Dartifact=org.apache.storm:flux-core:{VERSION}", f"-DoutputDirectory={FLUX_JAR.parent}"]
        subprocess.run(["mvn", "-q", "-B", COPY_GOAL, *wanted], check=True, stdout=subprocess.DEVNULL)


def submit(storm: StormDaemons, jar: Path, file: Path) -> None:
    """What `storm jar JAR org.apache.storm.flux.Flux FILE --jars FLUX_JAR` does."""
    properties = {"storm.conf.file": storm.root / "storm.yaml", "storm.jar": jar, "storm.dependency.jars": FLUX_JAR}
    command = [storm.java, *(f"-D{key}={value}" for key, value in properties.items())]
    command += ["-cp", f"{storm.libs}/*:{FLUX_JAR}:{jar}", "org.apache.storm.flux.Flux", str(file)]
    done = subprocess.run(command, capture_output=True, text=True, cwd=storm.root, check=False)
    if done.returncode:
        raise RuntimeError(f"Flux refused {file}: {done.stderr[-3000:]}")
