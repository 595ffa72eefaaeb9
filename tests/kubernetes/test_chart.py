"""The chart against a real API server and its controllers, in a restricted namespace. Pods run as processes."""

import contextlib
import json
import shutil
import time
from pathlib import Path

import pytest
import yaml
from integration.project import until_told
from servers import free_port

from kit import zookeeper
from kit.control_plane import ControlPlane
from kit.kubelet import Kubelet
from rainband import Client
from rainband.build import VERSION
from rainband.drpc.readiness import READY_PATH
from rainband.drpc.server import GRACEFULLY
from rainband.messaging.keys import cluster_keys

CHART = Path(__file__).resolve().parents[2] / "deploy" / "chart"
RESTRICTED = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}

pytestmark = pytest.mark.timeout(900)


class Release:
    def __init__(self, plane, node):
        self.plane, self.node = plane, node
        self.values = {f"{part}.port": free_port() for part in ("nimbus", "supervisor", "ui")}
        self.values["drpc.enabled"] = "false"  # its replicas would share a port here

    def apply(self, values):
        """Install or upgrade, and wait until all pods are new and ready."""
        self.values |= values
        given = [f"--set={key}={value}" for key, value in self.values.items()]
        done = self.plane.helm("upgrade", "--install", "rainband", CHART, "-n", self.node.namespace, *given)
        assert "warning" not in done.stderr.lower()
        self.wait(self._is_rolled_out)

    def wait(self, condition):
        until = time.monotonic() + 240
        while not condition():
            self.node.check()
            assert time.monotonic() < until, f"see the logs in {self.node.directory}"
            time.sleep(0.5)

    def client(self):
        env = self.node.pods["rainband-nimbus-0"].env
        keys = cluster_keys(env["RAINBAND_KEYS_DIR"])
        return Client(*env["RAINBAND_NIMBUS_SEEDS"].split(","), keys=keys, timeout_s=30)

    def _is_rolled_out(self):
        apps = f"/apis/apps/v1/namespaces/{self.node.namespace}"
        kinds = ("statefulsets", "deployments")
        sets = [one for kind in kinds for one in self.plane.call("GET", f"{apps}/{kind}")["items"]]
        return len(self.node.pods) == sum(one["spec"]["replicas"] for one in sets) and all(
            one["status"].get("observedGeneration") == one["metadata"]["generation"]
            and one["status"].get(count, 0) == one["spec"]["replicas"]
            for one in sets
            for count in ("replicas", "readyReplicas", "updatedReplicas")
        )


@pytest.fixture(scope="module")
def plane(tmp_path_factory):
    with contextlib.closing(ControlPlane(tmp_path_factory.mktemp("kubernetes"))) as made:
        made.start()
        yield made


@pytest.fixture
def release(plane, tmp_path):
    made = plane.call("POST", "/api/v1/namespaces", {"metadata": {"generateName": "test-", "labels": RESTRICTED}})
    with contextlib.closing(Kubelet(plane, made["metadata"]["name"], tmp_path)) as node:
        yield Release(plane, node)


def test_sums_stay_exact_through_upgrade_scale_down_and_reinstall(plane, release, tmp_path):
    node = release.node
    node.call("POST", "secrets", {"metadata": {"name": "job"}, "stringData": {"end": "no"}})
    release.apply({"supervisor.replicas": 2, "supervisor.slots": 1, "supervisor.secrets": "{job}"})
    with pytest.raises(OSError, match="violates PodSecurity"):
        node.call("POST", "pods", {"metadata": {"name": "a"}, "spec": {"containers": [{"name": "a", "image": "a"}]}})
    key, tokens = node.secret("rainband-key"), node.secret("rainband-tokens")
    done = node.pods["rainband-nimbus-0"].execute("rainband", "submit", until_told.__file__, "--", tmp_path)
    assert done.returncode == 0, done.stderr

    release.apply({"image.tag": "next"})
    assert [(name[-1], hook.returncode) for name, hook in node.hooks] == [("1", 0), ("0", 0)], node.hooks
    with release.client() as client:
        client.topology("sums").wait_until(lambda now: now.workers_running == 2 and now.status == "ACTIVE", 120)

    release.apply({"supervisor.replicas": 1})
    assert "moved: sums" in node.hooks[-1][1].stdout
    shutil.rmtree(tmp_path / "state-rainband-supervisor-1")

    plane.helm("uninstall", "rainband", "-n", node.namespace)
    release.wait(lambda: not node.pods)
    node.call("PATCH", "secrets/job", {"stringData": {"end": "yes"}})
    release.apply({})
    assert (node.secret("rainband-key"), node.secret("rainband-tokens")) == (key, tokens)
    with release.client() as client:
        until_told.check_sums(client.topology("sums"), tmp_path)

    [page], port = [pod for name, pod in node.pods.items() if "-ui-" in name], release.values["ui.port"]
    assert page.get(port, "/api/cluster", host="rainband-ui")[0] == 401
    _, body = page.get(port, "/api/cluster", host="rainband-ui", authorization=b"Bearer " + tokens["read"])
    assert [one["reserved"] for one in json.loads(body)["supervisors"]] == [{"cpu": 0.5}]


def test_several_nimbuses_and_a_pool(release, tmp_path):
    zookeeper.require()
    with zookeeper.ensemble(tmp_path) as servers:
        release.apply({
            "nimbus.replicas": 2, "zookeeper.url": servers.url(),
            "ui.enabled": "false", "supervisor.replicas": 0, "pools.gpu.replicas": 1, "pools.gpu.offers.gpu": 2,
            "pools.gpu.resources.requests.cpu": "1500m", r"config.nimbus\.versions\.kept": 7,
        })  # fmt: skip
        with release.client() as client:
            release.wait(lambda: len(client.cluster().nimbuses) == 2)
            before = client.cluster()
            assert before.settings["nimbus.versions.kept"] == 7
            assert before.supervisors[0].resources.items() >= {"cpu": 1.5, "gpu": 2}.items()
        [leader] = [pod for pod in release.node.pods.values() if before.leader.startswith(f"{pod.address}:")]
        release.node.call("DELETE", f"pods/{leader.name}")
        release.wait(lambda: release.node.pods.get(leader.name) not in (None, leader))
        with release.client() as client:
            release.wait(lambda: client.cluster().supervisors)
            assert client.cluster().leader != before.leader


@pytest.mark.parametrize(
    ("value", "complaint"),
    [
        ("nimbus.replicas=3", "need ZooKeeper"),
        ("supervisor.replcas=3", "replcas"),
        ("supervisor.slots=0", "slots"),
        ("ui.ingress.enabled=true", "ui.ingress.host"),
        ("ui.enabled=false,ui.serviceMonitor.enabled=true", "ui.enabled"),
        (r"config.nimbus\.versions\.keep=3", 'no setting "nimbus.versions.keep"'),
        (r"pools.gpu.config.log\.format=jsno", "log.format must be one of"),
        (r"nimbus.config.nimbus\.versions\.kept=-1", "must be a whole number"),
        ("supervisor.podPatch.spec.containers[0].name=supervsor", "has no image"),
        ("jobs.a.target=a.py,jobs.a.options={--drop-state=count}", "Use stateChanges"),
        ("jobs.a.target=a.py,jobs.a.options={--keep-state=count}", "Use stateChanges"),
        ("jobs.a.target=a.py,jobs.a.stateChanges.drop={count}", "version"),
        ("jobs.a.target=a.py,jobs.b.target=b.py,jobs.b.name=a", "same name"),
        ("ui.proxy.image=login", "ports"),
        ("ui.proxy.image=login,ui.proxy.ports[0].containerPort=6680", "different ports"),
    ],
)
def test_mistakes_in_values_are_refused(plane, value, complaint):
    assert complaint in plane.helm("template", CHART, "--set", value, check=False).stderr


def test_the_page_can_get_a_load_balancer(plane):
    values = "ui.service.type=LoadBalancer,ui.service.annotations.scheme=internal"
    service, _ = yaml.safe_load_all(plane.helm("template", CHART, "-s", "templates/ui.yaml", "--set", values).stdout)
    assert (service["spec"]["type"], service["metadata"]["annotations"]) == ("LoadBalancer", {"scheme": "internal"})


def test_people_come_through_the_proxy_and_prometheus_beside_it(plane, tmp_path):
    controller, prometheus = ({"podSelector": {"matchLabels": {"app": name}}} for name in ("controller", "prometheus"))
    listening = {"ports": [{"port": 8000}]}
    values = {
        "ui": {
            "proxy": {"image": "login", "ports": [{"containerPort": 4180}]},
            "ingress": {"enabled": True, "host": "board.example", "tlsSecret": "board"},
        },
        "networkPolicy": {
            "enabled": True,
            "visitors": [controller],
            "scrapers": [prometheus],
            "workerRules": [listening],
        },
        "pools": {"gpu": {"replicas": 1}},
    }
    (tmp_path / "values.yaml").write_text(yaml.safe_dump(values))
    made = plane.call("POST", "/api/v1/namespaces", {"metadata": {"generateName": "test-", "labels": RESTRICTED}})
    namespace = made["metadata"]["name"]
    done = plane.helm("install", "own", CHART, "-n", namespace, "-f", tmp_path / "values.yaml")
    assert "warning" not in done.stderr.lower()

    networking = f"/apis/networking.k8s.io/v1/namespaces/{namespace}"
    [rule] = plane.call("GET", f"{networking}/ingresses/own-ui")["spec"]["rules"]
    assert rule["http"]["paths"][0]["backend"]["service"] == {"name": "own-ui", "port": {"number": 4180}}
    service = plane.call("GET", f"/api/v1/namespaces/{namespace}/services/own-ui")
    assert [port["targetPort"] for port in service["spec"]["ports"]] == [6680, 4180]
    admitted = {}
    for policy in plane.call("GET", f"{networking}/networkpolicies")["items"]:
        own, *others = policy["spec"]["ingress"]
        assert own["from"][0]["podSelector"]["matchLabels"]["app.kubernetes.io/instance"] == "own"
        admitted[policy["metadata"]["name"]] = [(one.get("from"), one["ports"][0]["port"]) for one in others]
    assert admitted == {
        "own-nimbus": [],
        "own-supervisor": [(None, 8000)],
        "own-supervisor-gpu": [(None, 8000)],
        "own-ui": [([controller], 4180), ([prometheus], 6680)],
    }


def test_the_service_monitor_finds_the_page_and_its_token(plane):
    rendered = plane.helm("template", CHART, "--set", "ui.serviceMonitor.enabled=true,ui.serviceMonitor.labels.team=a")
    found = {(one["kind"], one["metadata"]["name"]): one for one in yaml.safe_load_all(rendered.stdout) if one}
    monitor, service = found["ServiceMonitor", "release-name-ui"], found["Service", "release-name-ui"]
    assert monitor["metadata"]["labels"]["team"] == "a"
    assert monitor["spec"]["selector"]["matchLabels"].items() <= service["metadata"]["labels"].items()
    [endpoint] = monitor["spec"]["endpoints"]
    assert endpoint["port"] == service["spec"]["ports"][0]["name"]
    token = endpoint["authorization"]["credentials"]
    assert token["key"] in found["Secret", token["name"]]["data"]


def test_the_image_has_this_version(plane):
    plane.helm("lint", "--strict", CHART)
    specs = [one.get("spec", {}) for one in yaml.safe_load_all(plane.helm("template", CHART).stdout)]
    images = [spec["template"]["spec"]["containers"][0]["image"] for spec in specs if "template" in spec]
    assert images == [f"rainband:{VERSION}"] * 3


def render(plane, tmp_path, values):
    """Return the chart's objects by kind and name."""
    (tmp_path / "values.yaml").write_text(values)
    documents = yaml.safe_load_all(plane.helm("template", "own", CHART, "-f", tmp_path / "values.yaml").stdout)
    return {(document["kind"], document["metadata"]["name"]): document for document in documents if document}


ADAPTED = """
serviceAccountName: cloud
ui: {serviceAccountName: ""}
nimbus: {serviceAccountName: store}
supervisor:
  podPatch:
    metadata: {labels: {team: shop}}
    spec:
      containers:
        - {name: supervisor, envFrom: [{configMapRef: {name: shop}}], volumeMounts: [{name: tmp, mountPath: /cache}]}
        - {name: sql-proxy, image: proxy}
pools:
  gpu:
    image: {repository: cuda}
    podPatch:
      spec:
        runtimeClassName: nvidia
        topologySpreadConstraints: [{maxSkew: 2, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}]
"""


def test_pods_are_adapted_by_role_and_by_patch(plane, tmp_path):
    objects = render(plane, tmp_path, ADAPTED)
    pods = {name: made["spec"]["template"] for (_, name), made in objects.items() if "template" in made.get("spec", {})}
    accounts = {name: pod["spec"].get("serviceAccountName") for name, pod in pods.items()}
    assert accounts == {"own-nimbus": "store", "own-supervisor": "cloud", "own-supervisor-gpu": "cloud", "own-ui": None}
    plain, gpu = pods["own-supervisor"]["spec"], pods["own-supervisor-gpu"]["spec"]
    assert ("runtimeClassName" in plain, gpu["runtimeClassName"]) == (False, "nvidia")
    assert [spread["topologyKey"] for spread in gpu["topologySpreadConstraints"]] == ["zone"]
    assert pods["own-supervisor-gpu"]["metadata"]["labels"]["team"] == "shop"
    for pod, image in (plain, "rainband"), (gpu, "cuda"):
        main, sidecar = pod["containers"]
        assert (main["image"], main["envFrom"]) == (f"{image}:{VERSION}", [{"configMapRef": {"name": "shop"}}])
        assert [mount["mountPath"] for mount in main["volumeMounts"]][-2:] == ["/tmp", "/cache"]
        assert sidecar["securityContext"] == main["securityContext"]


def test_jobs_keep_their_text_and_do_not_restart_the_daemons(plane, tmp_path):
    text = "print('{{ .Values }}', \"é\")\n\t# ---\n"
    job = {"target": "a.py", "files": {"a.py": text}, "args": ["a: b", 20000000], "config": {"app.limit": 20000000}}
    secrets = {"keys": {"existingSecret": "key"}, "ui": {"existingSecret": "tokens"}}
    without = render(plane, tmp_path, yaml.safe_dump(secrets))
    objects = render(plane, tmp_path, yaml.safe_dump({**secrets, "jobs": {"a": job}}))
    assert objects.items() >= without.items()
    assert list(objects["ConfigMap", "own-submit-a"]["data"].values()) == [text]
    (container,) = objects["Job", "own-submit-a"]["spec"]["template"]["spec"]["containers"]
    assert container["args"][-5:] == ["-c", "app.limit=20000000", "--", "a: b", "20000000"]


def test_workers_get_two_drpc_servers_and_a_token(plane, tmp_path):
    objects = render(plane, tmp_path, "ui: {enabled: false}")
    assert objects["StatefulSet", "own-drpc"]["spec"]["replicas"] == 2
    assert objects["Service", "own-calls"]["spec"]["selector"]["app.kubernetes.io/component"] == "drpc"
    (supervisor,) = objects["StatefulSet", "own-supervisor"]["spec"]["template"]["spec"]["containers"]
    variables = {variable["name"]: variable for variable in supervisor["env"]}
    servers = variables["RAINBAND_SUPERVISOR_DRPC_SERVERS"]["value"].split(",")
    assert [server.partition(".")[0] for server in servers] == ["own-drpc-0", "own-drpc-1"]
    token = variables["RAINBAND_SECRET_DRPC_TOKEN"]["valueFrom"]["secretKeyRef"]
    assert {token["key"], "call"} <= objects["Secret", token["name"]]["data"].keys()


def test_an_update_of_the_drpc_servers_waits_for_workers_and_callers(plane, tmp_path):
    spec = render(plane, tmp_path, "ui: {enabled: false}")["StatefulSet", "own-drpc"]["spec"]
    pod = spec["template"]["spec"]
    (container,) = pod["containers"]
    assert container["readinessProbe"]["httpGet"]["path"] == READY_PATH
    assert spec["minReadySeconds"] > 30  # for which DNS is cached
    _, pause_s = container["lifecycle"]["preStop"]["exec"]["command"]
    assert pod["terminationGracePeriodSeconds"] > int(pause_s) + sum(GRACEFULLY)


def test_a_job_is_scaled_with_one_number(plane, tmp_path):
    job = {"target": "a.py", "files": {"a.py": ""}, "config": {"topology.parallelism": 2}}
    objects = render(plane, tmp_path, yaml.safe_dump({"jobs": {"a": job}}))
    (container,) = objects["Job", "own-submit-a"]["spec"]["template"]["spec"]["containers"]
    assert container["args"][-3:] == ["-c", "topology.parallelism=2", "--"]


def test_alert_rules_and_the_dashboard_can_be_installed(plane, tmp_path):
    objects = render(plane, tmp_path, "monitoring: {alerts: {enabled: true}, dashboard: {enabled: true}}")
    shipped = CHART.parents[1] / "rainband" / "ui" / "monitoring"
    assert objects["PrometheusRule", "own-alerts"]["spec"] == yaml.safe_load((shipped / "alerts.yml").read_text())
    dashboard = objects["ConfigMap", "own-dashboard"]
    assert dashboard["data"]["rainband.json"] == (shipped / "grafana.json").read_text()
    assert dashboard["metadata"]["labels"]["grafana_dashboard"] == "1"
