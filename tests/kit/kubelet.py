"""A stand-in for the kubelet, which runs the pods of one namespace as plain processes.

Each pod gets a new address on loopback, and its volumes become directories. There is no DNS: a Nimbus keeps its
address, and that replaces its name. Images, users and limits are ignored.
"""

import base64
import contextlib
import os
import re
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from itertools import count
from pathlib import Path

import psutil

from kit.volumes import mount

LOOK_S = 0.5
NUMBERS = count(20)


class Kubelet:
    """`pods` are those that run, by name. `hooks` has the name and the result of each preStop hook."""

    def __init__(self, plane, namespace, directory):
        self.plane, self.namespace, self.directory = plane, namespace, directory
        self.pods, self.hooks, self.lives = {}, [], {}
        self.closed = threading.Event()
        self.threads = ThreadPoolExecutor(20)
        self.lives[""] = self.threads.submit(self._watch)

    def call(self, method, path, body=None):
        return self.plane.call(method, f"/api/v1/namespaces/{self.namespace}/{path}", body)

    def secret(self, name):
        return {key: base64.b64decode(data) for key, data in self.call("GET", f"secrets/{name}")["data"].items()}

    def check(self):
        """Raise what went wrong in a pod."""
        for life in list(self.lives.values()):
            if life.done():
                life.result()

    def close(self):
        self.closed.set()
        self.threads.shutdown()
        self.check()

    def _watch(self):
        while not self.closed.wait(LOOK_S):
            for found in self.call("GET", "pods")["items"]:
                about = found["metadata"]
                if about["uid"] not in self.lives:
                    self.pods[about["name"]] = pod = Pod(self, found)
                    self.lives[about["uid"]] = self.threads.submit(self._live, pod)
                elif "deletionTimestamp" in about and (pod := self.pods.get(about["name"])):
                    pod.is_deleted = True

    def _live(self, pod):
        path = f"pods/{pod.name}"
        self.call("POST", f"{path}/binding", {"metadata": {"name": pod.name}, "target": {"name": "here"}})
        with pod.running() as process:
            is_ready = False
            while not pod.is_deleted:
                if self.closed.wait(LOOK_S):
                    return
                assert process.poll() is None, pod.log.read_text()
                if not is_ready and (is_ready := all(map(pod.probe, ("startup", "liveness", "readiness")))):
                    status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
                    self.call("PATCH", f"{path}/status", {"status": status})
            if hooks := pod.container.get("lifecycle"):
                self.hooks.append((pod.name, pod.execute(*hooks["preStop"]["exec"]["command"])))
            process.terminate()
            process.wait(30)
        del self.pods[pod.name]
        self.call("DELETE", path, {"gracePeriodSeconds": 0})


class Pod:
    def __init__(self, kubelet, found):
        self.kubelet, self.spec, self.name = kubelet, found["spec"], found["metadata"]["name"]
        [self.container] = self.spec["containers"]
        self.address = nimbus_address(self.name) if "nimbus" in self.name else f"127.0.0.{next(NUMBERS)}"
        self.log = kubelet.directory / f"{self.name}.log"
        self.is_deleted = False
        self.volumes = {}
        for volume in self.spec["volumes"]:
            claim = volume.get("persistentVolumeClaim", {}).get("claimName")
            self.volumes[volume["name"]] = kubelet.directory / (claim or f"{found['metadata']['uid']}/{volume['name']}")
        self.mount_volumes()
        self.env = {"PATH": f"{Path(sys.executable).parent}:{os.defpath}"}
        self.env |= {variable["name"]: self._value(variable) for variable in self.container["env"]}

    def mount_volumes(self):
        """Also brings secrets up to date."""
        for volume in self.spec["volumes"]:
            directory = self.volumes[volume["name"]]
            directory.mkdir(parents=True, exist_ok=True)
            if source := volume.get("secret") or volume.get("projected"):
                names = [one["secret"]["name"] for one in source.get("sources", ())] or [source["secretName"]]
                files = {key: data for name in names for key, data in self.kubelet.secret(name).items()}
                chosen = {item["path"]: files[item["key"]] for item in source.get("items", ())}
                mount(directory, chosen or files, source["defaultMode"])

    @contextlib.contextmanager
    def running(self):
        with open(self.log, "ab") as log:
            argv = ["rainband", *self.container["args"]]
            process = subprocess.Popen(argv, env=self.env, cwd="/", stdout=log, stderr=log)
        try:
            yield process
        finally:
            children = psutil.Process(process.pid).children(recursive=True) if process.poll() is None else []
            for one in (process, *children):
                with contextlib.suppress(psutil.NoSuchProcess):
                    one.kill()
            process.wait()

    def execute(self, *argv):
        """As `kubectl exec` does."""
        return subprocess.run(argv, env=self.env, cwd="/", capture_output=True, text=True, check=False)

    def get(self, port, path, **headers):
        with contextlib.closing(HTTPConnection(self.address, port, timeout=30)) as connection:
            connection.request("GET", path, headers=headers)
            with connection.getresponse() as answer:
                return answer.status, answer.read()

    def probe(self, kind):
        probe = self.container[f"{kind}Probe"]
        with contextlib.suppress(OSError):
            if http := probe.get("httpGet"):
                return self.get(http["port"], http["path"])[0] == 200
            socket.create_connection((self.address, probe["tcpSocket"]["port"])).close()
            return True
        return False

    def _value(self, variable):
        if source := variable.get("valueFrom"):
            return {"metadata.name": self.name, "status.podIP": self.address}[source["fieldRef"]["fieldPath"]]
        value = variable["value"]
        for mounted in self.container["volumeMounts"]:
            if Path(value).is_relative_to(mounted["mountPath"]):
                return str(self.volumes[mounted["name"]] / Path(value).relative_to(mounted["mountPath"]))
        assert not value.startswith("/"), f"{value} is on no volume"
        value = re.sub(rf"([\w-]+)\.([\w-]+)\.{self.kubelet.namespace}\.svc", self._resolve, value)
        value = re.sub(rf"([\w-]+)\.{self.kubelet.namespace}\.svc", self._resolve_service, value)
        return value.replace("0.0.0.0", self.address)

    def _resolve(self, name):
        pod, service = name.groups()
        assert self.kubelet.call("GET", f"services/{service}")["spec"]["clusterIP"] == "None"
        return nimbus_address(pod)

    def _resolve_service(self, name):
        selector = self.kubelet.call("GET", f"services/{name[1]}")["spec"]["selector"]
        return nimbus_address(selector["statefulset.kubernetes.io/pod-name"])


def nimbus_address(pod):
    return f"127.0.0.{10 + int(pod.rpartition('-')[2])}"
