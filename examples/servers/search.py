"""One node of OpenSearch or Elasticsearch. Both are fetched on their first use."""

from __future__ import annotations

import os
import shutil
import ssl
import subprocess
import time
from pathlib import Path

import httpx
import psutil

from servers import Unavailable, free_port
from servers.conda import conda_program
from servers.daemon import ServerProcess, certificate, find_java_17, wait_for_port
from servers.maven import SERVERS, fetch_zip

# They refuse to run as root, and the user nobody cannot reach root's home.
USER = "nobody" if os.geteuid() == 0 else None
CACHE = Path("/var/tmp/rainband-search") if USER else SERVERS
OPENSEARCH_VERSION = "3.5.0"
SECURE_VERSION = "2.19.1"  # Maven has no security plugin for the version above
ELASTICSEARCH_VERSION = "8.19.0"
REQUEST_BYTES_MAX = 6 << 20


class SearchServer(ServerProcess):
    """`prefix` starts the names of its environment variables. Snapshots may go to the folder `backups`."""

    def __init__(self, name: str, prefix: str, home: Path, java: Path, *settings: str) -> None:
        super().__init__(name)
        self.name = name
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.backups = self.directory / "backups"
        config = Path(shutil.copytree(home / "config", self.directory / "config"))
        options = (config / "jvm.options").read_text().splitlines()
        (config / "jvm.options").write_text("\n".join([line for line in options if ".log" not in line]))
        (self.directory / "tmp").mkdir()
        (home / "logs").mkdir(exist_ok=True)
        if USER:
            subprocess.run(["chown", "-R", USER, self.directory, home / "logs"], check=True)
        settings += (
            "discovery.type=single-node",
            "network.host=127.0.0.1",
            f"http.port={self.port}",
            f"transport.port={free_port()}",
            f"path.data={self.directory}/data",
            f"path.logs={self.directory}/logs",
            f"path.repo={self.backups}",
            "cluster.routing.allocation.disk.threshold_enabled=false",
            f"http.max_content_length={REQUEST_BYTES_MAX}b",
        )
        self.argv = ["bash", str(home / "bin" / name), *[f"-E{setting}" for setting in settings]]
        self.environment = {
            "PATH": os.environ["PATH"],
            f"{prefix}_JAVA_HOME": str(java),
            f"{prefix}_PATH_CONF": str(config),
            f"{prefix}_TMPDIR": str(self.directory / "tmp"),
            f"{prefix}_JAVA_OPTS": "-Xms384m -Xmx384m -XX:TieredStopAtLevel=1",
        }

    def start(self) -> None:
        log = self.directory / "log"
        with log.open("ab") as file:
            self.process = subprocess.Popen(
                self.argv,
                cwd=self.directory,
                env=self.environment,
                user=USER,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
            )
        wait_for_port(self.port, self.process, log)
        while self.ask("GET", "/_cluster/health?wait_for_status=yellow").status_code != 200:
            time.sleep(0.2)

    def ask(self, method: str, path: str, body: object = None) -> httpx.Response:
        """Send a request with all rights."""
        return httpx.request(method, self.url + path, json=body, timeout=90)

    def kill(self) -> None:
        """Elasticsearch's server is a child of its launcher."""
        is_running = self.process is not None and self.process.poll() is None
        children = psutil.Process(self.process.pid).children(recursive=True) if is_running else []
        for child in children:
            child.kill()
        super().kill()
        psutil.wait_procs(children, timeout=5)


class OpenSearch(SearchServer):
    """conda-forge's minimal distribution, with the k-NN plugin from Maven."""

    def __init__(self) -> None:
        prefix = Path(conda_program("opensearch", "opensearch", OPENSEARCH_VERSION, CACHE)).parents[1]
        home = prefix / "libexec/opensearch"
        if not home.is_dir():
            raise Unavailable("the opensearch on the PATH is not conda-forge's")
        fetch_zip(home / "plugins/opensearch-knn", f"org.opensearch.plugin:opensearch-knn:{OPENSEARCH_VERSION}.0")
        super().__init__("opensearch", "OPENSEARCH", home, prefix / "lib/jvm")


class SecureOpenSearch(SearchServer):
    """OpenSearch with TLS, and with the security plugin and its sample users. `cert` is its certificate."""

    def __init__(self) -> None:
        prefix = Path(conda_program("opensearch", "opensearch", SECURE_VERSION, CACHE, prefers_path=False)).parents[1]
        home = prefix / "libexec/opensearch"
        artifact = f"org.opensearch.plugin:opensearch-security:{SECURE_VERSION}.0"
        plugin = fetch_zip(home / "plugins/opensearch-security", artifact)
        settings = [
            "allow_default_init_securityindex=true",
            "restapi.roles_enabled=all_access",
            "ssl.http.enabled=true",
        ]
        files = {"pemcert": "server.crt", "pemtrustedcas": "server.crt", "pemkey": "server.key"}
        settings += [f"ssl.{layer}.{name}_filepath={files[name]}" for layer in ("transport", "http") for name in files]
        java = Path(find_java_17()).resolve().parents[1]  # the package's own is too new
        super().__init__("opensearch", "OPENSEARCH", home, java, *[f"plugins.security.{line}" for line in settings])
        self.url = self.url.replace("http", "https")
        config = self.directory / "config"
        self.cert, _ = certificate(config)
        shutil.copytree(plugin / "config", config / "opensearch-security")
        if USER:
            subprocess.run(["chown", "-R", USER, config], check=True)

    def ask(self, method: str, path: str, body: object = None) -> httpx.Response:
        trust = ssl.create_default_context(cafile=self.cert)
        return httpx.request(method, self.url + path, json=body, timeout=90, auth=("admin", "admin"), verify=trust)


class Elasticsearch(SearchServer):
    """The bare server from Maven, which has no module that downloads anything."""

    def __init__(self) -> None:
        name = f"elasticsearch-{ELASTICSEARCH_VERSION}"
        artifact = f"org.elasticsearch.distribution.integ-test-zip:elasticsearch:{ELASTICSEARCH_VERSION}"
        home = fetch_zip(CACHE / name, artifact) / name
        java = Path(find_java_17()).resolve().parents[1]
        settings = "xpack.security.enabled=false", "telemetry.tracing.enabled=false", "telemetry.metrics.enabled=false"
        super().__init__("elasticsearch", "ES", home, java, *settings)
