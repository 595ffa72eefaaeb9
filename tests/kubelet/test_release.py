"""The chart under a real kubelet, in a restricted namespace. The tests are the steps of one release's life."""

import base64
import json
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from containers import counting
from containers.engine import ROOT, until
from containers.job import Job
from kubelet import cluster as kubernetes

NIMBUS = "rainband-nimbus-0"
SUPERVISORS = ("rainband-supervisor-0", "rainband-supervisor-1")
COUNTING = Path(counting.__file__).read_text()
VALUES = """
image: {repository: localhost/rainband, pullPolicy: Never}
config: {supervisor.worker.env: "SHOP_*"}
ui: {enabled: false}
supervisor:
  replicas: 2
  slots: 3
  secrets: [job]
  resources: {requests: {cpu: 300m, memory: 600Mi}, limits: {memory: 600Mi}}
  podPatch:
    spec:
      containers:
        - name: supervisor
          envFrom: [{configMapRef: {name: shop}}]
"""

pytestmark = pytest.mark.timeout(2400)


class Release(Job):
    def __init__(self, cluster):
        self.cluster = cluster
        self.values = yaml.safe_load(VALUES)
        self.values["jobs"] = {"counting": {"target": "counting.py", "files": {"counting.py": COUNTING}}}

    def attempt_upgrade(self):
        helm = ("helm", "upgrade", "--install", "rainband", ROOT / "deploy" / "chart", "--values=-", "--timeout=10m")
        return self.cluster.attempt(*helm, stdin=yaml.safe_dump(self.values))

    def upgrade(self):
        done = self.attempt_upgrade()
        assert done.returncode == 0, done.stderr

    def kubectl(self, *words):
        return self.cluster.run("kubectl", *words)

    def execute(self, *command):
        return self.cluster.attempt("kubectl", "exec", NIMBUS, "--", *command)

    def rainband(self, *words):
        return self.kubectl("exec", NIMBUS, "--", "rainband", *words)

    def output(self):
        return "".join(self.kubectl("logs", pod, "--container=supervisor") for pod in SUPERVISORS)

    def report_of(self, job):
        return self.kubectl("logs", f"job/rainband-submit-{job}")

    def summary(self, name="counting"):
        topologies = json.loads(self.rainband("list", "--json"))["topologies"]
        return next(topology for topology in topologies if topology["name"] == name)

    def read_secret(self, name, entry):
        return base64.b64decode(json.loads(self.kubectl("get", "secret", name, "--output=json"))["data"][entry])

    def spend(self, server, payment_id, token):
        """Return the status and the body of a call to wallet.py, through the DRPC server with this index."""
        address = self.kubectl("get", "pod", f"rainband-drpc-{server}", "--output=jsonpath={.status.podIP}")
        request = json.dumps({"card": "ann", "cents": 5, "id": payment_id})
        options = ("--silent", "--oauth2-bearer", token, "--write-out", " %{http_code}")
        url = f"http://{address}:3774/drpc/spend?timeout_s=120"
        body, _, status = self.cluster.run("curl", *options, "--json", request, url).rpartition(" ")
        return int(status), json.loads(body)

    def pod_ids(self):
        return self.kubectl("get", "pods", NIMBUS, *SUPERVISORS, "--output=jsonpath={.items[*].metadata.uid}").split()


@pytest.fixture(scope="module")
def release():
    if obstacle := kubernetes.find_obstacle():
        pytest.skip(obstacle)
    kubernetes.unpack_containerd()
    kubernetes.build_images()
    with kubernetes.Cluster() as cluster:
        cluster.run("kubectl", "create", "secret", "generic", "job", "--from-literal=end=no")
        cluster.run("kubectl", "create", "configmap", "shop", "--from-literal=SHOP_REGION=north")
        installed = Release(cluster)
        installed.upgrade()
        yield installed


def test_an_upgrade_leaves_an_unchanged_job_as_operators_left_it(release):
    release.wait_for_a_checkpoint()
    release.rainband("rebalance", "counting", "--workers=1", "--wait=1")
    before = release.summary()["topology_id"]
    old_pods = release.pod_ids()
    release.values["config"]["nimbus.versions.kept"] = 7
    release.upgrade()
    assert set(old_pods).isdisjoint(release.pod_ids())
    assert "is unchanged" in release.report_of("counting")
    assert (release.summary()["topology_id"], release.summary()["workers"]) == (before, 1)
    release.wait_for_a_checkpoint()


def test_a_refused_deploy_fails_the_upgrade_and_a_state_change_applies_once(release):
    job = release.values["jobs"]["counting"]
    before = release.summary()["topology_id"]
    job["files"]["counting.py"] = COUNTING.replace("self.sum", "self.total").replace("sum = State", "total = State")
    assert release.attempt_upgrade().returncode != 0
    assert "count.sum" in release.report_of("counting")
    assert release.summary()["topology_id"] == before

    job["stateChanges"] = {"version": "v2", "rename": {"count.sum": "count.total"}}
    release.upgrade()
    assert "replaced after" in release.report_of("counting")
    job["config"] = {"app.note": "a later change"}
    release.upgrade()
    assert "are not repeated" in release.report_of("counting")
    assert "replaced after" in release.report_of("counting")

    job["files"]["counting.py"] = COUNTING
    job["stateChanges"] = {"version": "v3", "rename": {"count.total": "count.sum"}}
    release.upgrade()
    release.wait_for_a_checkpoint()


def test_a_typo_in_a_setting_restarts_no_pod(release):
    pods = release.pod_ids()
    release.values["config"]["nimbus.versions.keep"] = 3
    done = release.attempt_upgrade()
    del release.values["config"]["nimbus.versions.keep"]
    assert 'no setting "nimbus.versions.keep"' in done.stderr
    assert release.pod_ids() == pods


def test_checkpoints_continue_after_nimbus_is_deleted(release):
    release.kubectl("delete", "pod", NIMBUS)
    release.wait_for_a_checkpoint()
    assert release.summary()["status"] == "ACTIVE"


def test_port_forward_reaches_nimbus(release):
    (keys := kubernetes.RUN / "keys").mkdir(0o700)
    (keys / "cluster.key").touch(0o600)
    (keys / "cluster.key").write_bytes(release.read_secret("rainband-key", "cluster.key"))
    with release.cluster.start("kubectl", "port-forward", NIMBUS, "16627:6627", stdout=subprocess.PIPE) as forward:
        try:
            assert "Forwarding" in forward.stdout.readline()
            command = (sys.executable, "-P", "-m", "rainband", "list", "--nimbus=127.0.0.1:16627")
            assert "counting" in release.cluster.run(*command, "-c", f"keys.dir={keys}")
        finally:
            forward.terminate()


def test_a_change_counts_once_through_both_drpc_servers_and_a_restart(release):
    wallet = Path(__file__).with_name("wallet.py").read_text()
    release.values["jobs"]["wallet"] = {"target": "wallet.py", "files": {"wallet.py": wallet}}
    release.upgrade()
    caller, reader = (release.read_secret("rainband-tokens", role).decode() for role in ("call", "read"))
    assert release.spend(0, "a", reader)[0] == 403
    assert release.spend(0, "a", caller) == release.spend(1, "a", caller) == (200, 5)

    release.kubectl("delete", "pod", "rainband-drpc-0")
    release.kubectl("wait", "pod/rainband-drpc-0", "--for=create")
    release.kubectl("wait", "pod/rainband-drpc-0", "--for=condition=Ready", "--timeout=2m")
    assert release.spend(0, "a", caller) == (200, 5)
    assert release.spend(0, "b", caller) == (200, 10)
    release.rainband("kill", "wallet", "--drop-state")


def test_a_removed_job_keeps_running_and_a_new_one_gets_a_variable_from_env_from(release):
    greeter = Path(__file__).with_name("greeter.py").read_text()
    release.values["jobs"] = {"greeter": {"target": "app/greeter.py", "files": {"app/greeter.py": greeter}}}
    release.upgrade()
    until(lambda: "the region is north" in release.output())
    release.wait_for_a_checkpoint()


def test_kills_for_memory_and_restarts_of_a_container_are_named(release):
    for pod in SUPERVISORS:
        release.kubectl("exec", pod, "--", "touch", "/tmp/exceed-the-limit")
    until(lambda: "out of memory" in release.rainband("errors", "greeter"))
    # With cgroups version 2, the kernel kills all processes of the container.
    for pod in SUPERVISORS:
        release.cluster.attempt("kubectl", "exec", pod, "--", "sh", "-c", "rm -f /tmp/exceed-the-limit; kill -KILL -1")
    until(lambda: "its container was killed and restarted" in release.rainband("errors", "counting"))
    release.wait_for_a_checkpoint()


def test_the_counts_are_exact(release):
    release.kubectl("patch", "secret", "job", "--patch", '{"stringData": {"end": "yes"}}')
    release.check_the_end()
