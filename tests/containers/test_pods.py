"""The chart's pods in the real image, with their user, read-only file system, probes and hooks.

`podman kube play` runs single pods. So this file does what Kubernetes would: it numbers the pods of a StatefulSet,
gives them addresses, names and volumes, and calls their probes and hooks.
"""

import base64
import copy
import itertools
import os
import subprocess

import pytest
import yaml
from containers import counting
from containers.engine import ROOT, until
from containers.job import Job

from kit.volumes import mount

NIMBUS, PAGE = "own-nimbus-0", "own-ui-0"
SUPERVISORS = ("own-supervisor-0", "own-supervisor-1")
# In the place of a login proxy, a server that shows that the pod's second container runs.
PROXY = {"command": ["python", "-m", "http.server", "4180"], "ports": [{"containerPort": 4180}]}

pytestmark = pytest.mark.timeout(1800)


class Pods:
    def __init__(self, engine, directory, values):
        self.engine, self.directory = engine, directory
        helm = ["helm", "template", "own", ROOT / "deploy" / "chart", "--namespace=default", "--values=-"]
        rendered = subprocess.run(helm, input=yaml.safe_dump(values), capture_output=True, text=True, check=True).stdout
        self.secrets, self.specs, self.addresses, self.numbers = {}, {}, {}, itertools.count(10)
        for found in filter(None, yaml.safe_load_all(rendered)):
            name = found["metadata"]["name"]
            if found["kind"] == "Secret":
                self.secrets[name] = {key: base64.b64decode(data) for key, data in found["data"].items()}
            elif found["kind"] in ("StatefulSet", "Deployment"):
                spec = found["spec"]["template"]["spec"]
                spec["volumes"] += [claim["metadata"] for claim in found["spec"].get("volumeClaimTemplates", ())]
                self.specs |= {f"{name}-{number}": spec for number in range(found["spec"]["replicas"])}
        engine.run("podman", "network", "create", "--subnet=10.89.7.0/24", "pods")

    def start(self, name):
        """Each start gives the pod a new address."""
        spec = copy.deepcopy(self.specs[name])
        address = self.addresses[name] = f"10.89.7.{next(self.numbers)}"
        del spec["containers"][0]["resources"]  # the engine has no control groups for the CPU and the memory
        del spec["containers"][0]["ports"]  # Podman would publish them, which only one supervisor could do
        for variable in spec["containers"][0]["env"]:
            if source := variable.pop("valueFrom", None):
                variable["value"] = {"metadata.name": name, "status.podIP": address}[source["fieldRef"]["fieldPath"]]
        spec["volumes"] = [
            {"name": one["name"], "hostPath": {"path": self._fill(name, one)}} for one in spec["volumes"]
        ]
        file = self.directory / f"{name}.yaml"
        file.write_text(yaml.safe_dump({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}))
        network = f"pods:ip={address},alias={name}.{name.rpartition('-')[0]}.default.svc,alias={name}.default.svc"
        self.engine.run("podman", "kube", "play", "--network", network, file)

    def wait_until_ready(self, name):
        probe = self.specs[name]["containers"][0]["readinessProbe"]
        if http := probe.get("httpGet"):
            argv = ("curl", "--fail", f"http://{self.addresses[name]}:{http['port']}{http['path']}")
        else:
            argv = ("bash", "-c", f"< /dev/tcp/{self.addresses[name]}/{probe['tcpSocket']['port']}")
        until(lambda: self.engine.succeeds(*argv))

    def replace(self, name):
        """As an upgrade does. Returns what the hook has printed."""
        hook = self.specs[name]["containers"][0].get("lifecycle")
        said = self.execute(name, *hook["preStop"]["exec"]["command"]) if hook else ""
        self.engine.run("podman", "pod", "stop", "--time=30", name)
        self.engine.remove_pod(name)
        self.start(name)
        self.wait_until_ready(name)
        return said

    def container(self, name):
        return f"{name}-{self.specs[name]['containers'][0]['name']}"

    def execute(self, name, *argv):
        return self.engine.run("podman", "exec", self.container(name), *argv)

    def set_secret(self, name, files):
        self.secrets[name] = files
        for pod, spec in self.specs.items():
            for volume in spec["volumes"]:
                if "projected" in volume:
                    self._fill(pod, volume)

    def _fill(self, pod, volume):
        """The volume's directory. It belongs to root and to the pod's fsGroup, which new files inherit."""
        path = self.directory / pod / volume["name"]
        if "emptyDir" in volume:
            path = path.with_name(f"{path.name}-{self.addresses[pod]}")
        path.mkdir(parents=True, exist_ok=True)
        os.chown(path, 0, self.specs[pod]["securityContext"]["fsGroup"])
        path.chmod(0o2775)
        if source := volume.get("secret") or volume.get("projected"):
            [name] = [one["secret"]["name"] for one in source.get("sources", ())] or [source["secretName"]]
            mount(path, self.secrets[name], source["defaultMode"])
        return str(path)


def test_counts_stay_exact_while_each_pod_is_replaced(engine, tmp_path):
    image = engine.run("docker-compose", "config", "--images").split()[0]
    values = {"supervisor": {"replicas": 2, "secrets": ["job"]}, "ui": {"proxy": {"image": image, **PROXY}}}
    values["drpc"] = {"enabled": False}
    pods = Pods(engine, tmp_path, values)
    pods.set_secret("job", {"end": b"no"})
    for name in pods.specs:
        pods.start(name)
    for name in pods.specs:
        pods.wait_until_ready(name)
    assert pods.execute(NIMBUS, "id", "-u").strip() == "1000"
    assert "Read-only" in engine.attempt("podman", "exec", pods.container(NIMBUS), "touch", "/home/rainband/a").stderr

    engine.run("podman", "cp", counting.__file__, f"{pods.container(NIMBUS)}:/tmp/")
    pods.execute(NIMBUS, "rainband", "submit", "/tmp/counting.py")
    job = Job(engine, pods.container(NIMBUS), [pods.container(name) for name in SUPERVISORS])
    job.wait_for_a_checkpoint()
    assert "began with the first row" in job.output()

    for name in (NIMBUS, PAGE):
        pods.replace(name)
    job.wait_for_a_checkpoint()
    for name in reversed(SUPERVISORS):
        assert "moved: counting" in pods.replace(name)
    job.wait_for_a_checkpoint()
    pods.set_secret("job", {"end": b"yes"})
    job.check_the_end()

    page, token = pods.addresses[PAGE], pods.secrets["own-tokens"]["read"].decode()
    assert 'topology="counting"' in engine.run("curl", "--oauth2-bearer", token, f"http://{page}:6680/metrics")
    engine.run("curl", "--fail", f"http://{page}:4180/")
