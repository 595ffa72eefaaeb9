"""`make test-deps`: installs the packages of tests/packages.txt, and fetches the jars of the servers in Java."""

import os
import shutil
import subprocess
from pathlib import Path

from servers import cassandra, kafka, minio, mongodb, queues

from kit import storm, zookeeper

PACKAGES = Path(__file__).resolve().parents[1] / "packages.txt"
PGVECTOR = Path(os.environ.get("RAINBAND_PGVECTOR", "/var/tmp/rainband-pgvector"))  # the user postgres must reach it


def is_installed(package):
    status = subprocess.run(["dpkg-query", "-Wf", "${Status}", package], capture_output=True, text=True, check=False)
    return status.stdout.endswith(" installed")


def install_packages():
    wanted = [line for line in PACKAGES.read_text().splitlines() if line and not line.startswith("#")]
    if shutil.which("apt-get") is None:
        print("There is no apt-get. Install your system's equivalents of:", *wanted)
    elif absent := [package for package in wanted if not is_installed(package)]:
        print("installing", *absent, flush=True)
        sudo = ["sudo"] if os.geteuid() else []
        apt = [*sudo, "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "-qq", "-o", "DPkg::Lock::Timeout=300"]
        subprocess.run([*apt, "update"], check=True)
        subprocess.run([*apt, "install", "--no-install-recommends", *absent], check=True, stdout=subprocess.DEVNULL)


def install_pgvector():
    """Debian 12 does not have it. Without micromamba, its tests are skipped."""
    if shutil.which("micromamba") and not PGVECTOR.exists():
        create = ["micromamba", "create", "-qy", "-p", str(PGVECTOR), "-c", "conda-forge", "postgresql", "pgvector"]
        subprocess.run(create, check=False, stdout=subprocess.DEVNULL)


def install_conda_servers():
    """Debian does not have these either."""
    if shutil.which("micromamba"):
        mongodb.program()
        minio.program()


if __name__ == "__main__":
    install_packages()
    install_pgvector()
    kafka.formatted()
    zookeeper.fetch()
    storm.flux.fetch()
    cassandra.fetch()
    queues.fetch_elasticmq()
    install_conda_servers()
