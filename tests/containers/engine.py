"""Podman in network, mount and process namespaces of its own, with all its files in one directory.

Containers cannot reach the machine's network, and they all end with the first process of the namespace.
"""

import configparser
import contextlib
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
import tomllib
from pathlib import Path

import psutil

from kit.needs import CACHE

ROOT = Path(__file__).resolve().parents[2]
STORE = CACHE / "containers"
PROGRAMS = (
    "podman",
    "runc",
    "catatonit",
    "mmdebstrap",
    "ip",
    "iptables",
    "curl",
    "docker-compose",
    "helm",
    "micromamba",
)
DEBIAN, PYTHON = "trixie", "3.14"
PACKAGES = "gcc,libc6-dev,passwd,netbase,tzdata,ca-certificates"
PYTHON_HOME = "/opt/python"
# The default of the Dockerfile and one more, which shows that the choice reaches the image.
EXTRAS = ("requirements", "bundles", "s3", "mqtt")

SETTINGS = """
[containers]
cgroups = "no-conmon"
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
compat_api_enforce_docker_hub = false
[network]
network_backend = "netavark"
network_config_dir = "/run/networks"
"""
# Without these controllers of cgroups version 1, containers stay within the caller's share of the CPU and the memory.
# Podman writes into their directories anyway, so those are made private.
ENTER = """
for name in cpu cpuacct cpuset memory blkio; do
    if mountpoint -q /sys/fs/cgroup/$name; then
        umount /sys/fs/cgroup/$name
        mount -t tmpfs none /sys/fs/cgroup/$name
    fi
done
mount -t tmpfs none /run
mount -t tmpfs none /dev/shm
mount --bind "$1/lib" /var/lib
mount --bind "$1/tmp" /var/tmp
ip link set lo up
podman system service --time 0 "$DOCKER_HOST" &
exec catatonit -P
"""
WITH_WHEELS = f"""
FROM python:{PYTHON}-slim
COPY . /wheels
ENV PIP_NO_INDEX=1 PIP_FIND_LINKS=/wheels
"""


def until(condition, timeout_s=240):
    """The first result of `condition` that is true."""
    end = time.monotonic() + timeout_s
    while not (result := condition()):
        assert time.monotonic() < end, f"waited {timeout_s} s in vain"
        time.sleep(1)
    return result


class Engine:
    """Runs commands in the namespaces, inside `with`. Images stay in STORE for the next run."""

    def __enter__(self):
        lacking = [name for name in PROGRAMS if not shutil.which(name)]
        assert not lacking, f"install {', '.join(lacking)}; see CONTRIBUTING.md"
        assert os.geteuid() == 0, "only root can make the namespaces"
        for name in ("lib", "tmp", "home"):
            (STORE / name).mkdir(parents=True, exist_ok=True)
        (STORE / "containers.conf").write_text(SETTINGS)
        self.env = {
            name: os.environ[name] for name in ("PATH", "RAINBAND_COMPILE", "RAINBAND_OPT") if name in os.environ
        }
        self.env |= {
            "HOME": str(STORE / "home"),
            "CONTAINERS_CONF": str(STORE / "containers.conf"),
            "DOCKER_HOST": "unix:///run/podman.sock",
            "DOCKER_BUILDKIT": "0",
            "COMPOSE_FILE": str(ROOT / "deploy" / "compose.yaml"),
            "EXTRAS": ",".join(EXTRAS),
        }
        with contextlib.ExitStack() as stack:
            stack.callback(remove_new_groups, podmans_groups())
            log = stack.enter_context(open(STORE / "engine.log", "wb"))
            unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
            self.holder = subprocess.Popen([*unshare, "sh", "-ec", ENTER, "sh", STORE], env=self.env, stderr=log)
            stack.callback(self.holder.wait)
            stack.callback(self.holder.kill)
            self.first = until(self._first_process)
            until(lambda: self.succeeds("test", "-S", "/run/podman.sock"))
            self.clear()
            self.stack = stack.pop_all()
        return self

    def __exit__(self, *error):
        with self.stack:
            self.clear()
            self.run("podman", "image", "prune", "--force", "--external", "--filter=until=24h")

    def run(self, *argv):
        """The output of a command, which must succeed."""
        done = self.attempt(*argv)
        assert done.returncode == 0, f"{argv}:\n{done.stdout[-4000:]}\n{done.stderr[-4000:]}"
        return done.stdout

    def succeeds(self, *argv):
        return self.attempt(*argv).returncode == 0

    def attempt(self, *argv):
        enter = ["nsenter", f"--target={self.first.pid}", "--net", "--mount", "--pid"]
        return subprocess.run([*enter, *argv], env=self.env, input="", capture_output=True, text=True, check=False)

    def logs(self, container):
        done = self.attempt("podman", "logs", container)
        return done.stdout + done.stderr

    def remove_pod(self, name):
        """Podman ends with an error about the controllers that it does not have here, but removes the pod."""
        done = self.attempt("podman", "pod", "rm", "--force", "--time=0", name)
        assert not self.succeeds("podman", "pod", "exists", name), done.stderr

    def clear(self):
        """Remove all but the images."""
        for pod in self.run("podman", "pod", "ps", "--quiet").split():
            self.remove_pod(pod)
        self.run("podman", "rm", "--all", "--force", "--time=0")
        self.run("podman", "volume", "rm", "--all", "--force")
        self.run("podman", "network", "prune", "--force")

    def make_base_images(self):
        """Stand-ins for the two images of Python, so that no registry is needed. The larger one has pip's downloads."""
        stand_in = f"stand-in:{DEBIAN}-{PYTHON}"
        if not self.succeeds("podman", "image", "exists", stand_in):
            with tempfile.TemporaryDirectory(dir=STORE / "tmp") as scratch:
                path = f"ENV PATH={PYTHON_HOME}/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
                self.run("podman", "import", "--change", path, make_root_archive(Path(scratch)), stand_in)
        self.run("podman", "tag", stand_in, f"python:{PYTHON}-slim")
        wheels = STORE / "wheels"
        download = ["pip", "download", "--quiet", "--dest", wheels, "--python-version", PYTHON, "--only-binary=:all:"]
        subprocess.run([sys.executable, "-m", *download, *requirements()], check=True)
        (wheels / "Containerfile").write_text(WITH_WHEELS)
        self.run("podman", "build", "--pull-never", "--tag", f"python:{PYTHON}", wheels)

    def _first_process(self):
        assert self.holder.poll() is None, (STORE / "engine.log").read_text()
        return next((one for one in psutil.Process(self.holder.pid).children() if one.name() == "catatonit"), None)


def make_root_archive(folder):
    """Return the archive of a Debian system with the Python of conda-forge, because Debian's own is too old."""
    python, archive = folder / "python", folder / "root.tar"
    create = ["micromamba", "create", "-qy", "--prefix", python, "--relocate-prefix", PYTHON_HOME, "-c", "conda-forge"]
    subprocess.run([*create, f"python={PYTHON}", "python-gil", "pip"], check=True)
    bootstrap = ["mmdebstrap", "--quiet", "--variant=apt", f"--include={PACKAGES}", "--dpkgopt=force-unsafe-io"]
    copy = f"--customize-hook=copy-in {shlex.quote(str(python))} {Path(PYTHON_HOME).parent}"
    subprocess.run([*bootstrap, copy, DEBIAN, archive], check=True)
    return archive


def requirements():
    """What pip needs to build and install rainband with EXTRAS."""
    setup = configparser.ConfigParser()
    setup.read(ROOT / "setup.cfg")
    lists = [setup["options"]["install_requires"], *(setup["options.extras_require"][name] for name in EXTRAS)]
    to_build = tomllib.loads((ROOT / "pyproject.toml").read_text())["build-system"]["requires"]
    return [*to_build, *filter(None, "\n".join(lists).splitlines())]


def podmans_groups():
    """The control groups that Podman has made, children first. They are not private to a namespace."""
    tops = [*Path("/sys/fs/cgroup").glob("libpod_parent"), *Path("/sys/fs/cgroup").glob("*/libpod_parent")]
    return [group for top in tops for group, _, _ in os.walk(top, topdown=False)]


def remove_new_groups(before):
    for group in podmans_groups():
        if group not in before:
            with contextlib.suppress(OSError):  # one with processes belongs to somebody else
                os.rmdir(group)
