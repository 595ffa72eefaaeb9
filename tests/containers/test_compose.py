"""The image and the compose file, used as the manual shows."""

import json
import os
from pathlib import Path

import pytest
from containers.engine import until
from containers.job import Job

from rainband.build import VERSION

IMAGE = f"rainband:{VERSION}"
NIMBUS, PAGE, *SUPERVISORS = DAEMONS = [
    f"rainband-{name}-1" for name in ("nimbus", "ui", "supervisor-1", "supervisor-2")
]
URL = "http://127.0.0.1:6680"

pytestmark = pytest.mark.timeout(1800)


def test_the_image_has_its_extras_and_is_compiled(engine):
    program = (
        "import fsspec, paho.mqtt, rainband.build; fsspec.get_filesystem_class('s3'); print(rainband.build.compiled())"
    )
    said = engine.run("podman", "run", "--rm", "--network=none", "--entrypoint=python", IMAGE, "-c", program)
    assert said.strip() == str(os.environ.get("RAINBAND_COMPILE") != "0")


def test_a_misspelt_extra_stops_the_build(engine):
    done = engine.attempt("docker-compose", "build", "--build-arg", "EXTRAS=s3,kafak")
    assert done.returncode != 0
    assert "rainband has no extra kafak" in done.stdout + done.stderr


def test_counts_stay_exact_through_a_kill_and_an_upgrade(engine):
    def up(*options):
        engine.run("docker-compose", "up", "--detach", *options)
        for name in DAEMONS:  # without systemd, Podman does not run the checks by itself
            until(lambda name=name: engine.succeeds("podman", "healthcheck", "run", name))

    def set_end(value):
        engine.run(
            "docker-compose",
            "run",
            "--rm",
            "-T",
            "setup",
            f"umask 077; cd /etc/rainband/secrets; echo {value} > new; mv new end",
        )

    def ids():
        return set(engine.run("podman", "inspect", "--format={{.Id}}", *DAEMONS).split())

    up()
    password = engine.run("docker-compose", "exec", "-T", "ui", "cat", "/etc/rainband/tokens/operate").strip()
    curl = ("curl", "--silent", "--show-error", "--fail", "--user", f"anybody:{password}")
    assert "401" in engine.attempt("curl", "--fail", URL).stderr
    assert len(json.loads(engine.run(*curl, f"{URL}/api/cluster"))["supervisors"]) == 2

    set_end("no")
    jobs = f"{Path(__file__).parent}:/jobs:ro"
    engine.run("docker-compose", "run", "--rm", "-T", "--volume", jobs, "nimbus", "submit", "/jobs/counting.py")
    job = Job(engine, NIMBUS, SUPERVISORS)
    job.wait_for_a_checkpoint()
    assert "began with the first row" in job.output()

    assert "worker" in engine.run("podman", "top", SUPERVISORS[0], "args").replace("--stop-workers", "")
    engine.run("docker-compose", "kill", "supervisor-1")
    up()
    job.wait_for_a_checkpoint()

    before = ids()
    up("--force-recreate")
    assert not before & ids()
    job.wait_for_a_checkpoint()
    set_end("yes")
    job.check_the_end()

    assert 'topology="counting"' in engine.run(*curl, f"{URL}/metrics")
    engine.run(*curl, "--json", "{}", f"{URL}/api/topologies/counting/kill")
    until(lambda: "counting" in engine.logs(PAGE))
    entries = [json.loads(line) for line in job.output().splitlines()]
    [last] = [entry for entry in entries if "ended after" in entry["message"]]
    assert last["topology"].startswith("counting")
    assert password not in "".join(map(engine.logs, [*DAEMONS, "rainband-setup-1"]))
