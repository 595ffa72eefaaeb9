"""Real log shippers. Each is fetched or built on its first use, into ~/.cache, and none is installed as a service."""

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from servers import Unavailable
from servers.daemon import program
from servers.maven import fetch_jars

from kit.needs import CACHE

SOURCES = Path(__file__).resolve().parents[1] / "shippers"
COLLECTOR_VERSION = "0.165.0"
TELEGRAF_VERSION = "1.37.2"
CAMEL_VERSION = "4.18.0"
FLUME_VERSION = "1.11.0"
COLLECTOR_MODULES = [
    f"github.com/open-telemetry/opentelemetry-collector-contrib/receiver/filelogreceiver@v{COLLECTOR_VERSION}",
    f"go.opentelemetry.io/collector/exporter/otlphttpexporter@v{COLLECTOR_VERSION}",
    f"go.opentelemetry.io/collector/otelcol@v{COLLECTOR_VERSION}",
    f"go.opentelemetry.io/collector/processor/batchprocessor@v{COLLECTOR_VERSION}",
    f"go.opentelemetry.io/collector/service@v{COLLECTOR_VERSION}",
    "go.opentelemetry.io/collector/confmap/provider/envprovider@v1.71.0",
    "go.opentelemetry.io/collector/confmap/provider/fileprovider@v1.71.0",
]
TELEGRAF_TAGS = "custom,inputs.tail,outputs.http,parsers.grok,serializers.json,serializers.influx"
QUICK_BUILD = ["-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w"]


def run_tool(*argv, cwd, env=None):
    done = subprocess.run(argv, cwd=cwd, env=env, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Unavailable(f"{Path(argv[0]).name} failed: {done.stderr[-800:]}")
    return done.stdout


def make_scratch_folder():
    CACHE.mkdir(parents=True, exist_ok=True)
    return tempfile.TemporaryDirectory(dir=CACHE)


def find_go():
    return program("go", "golang")


def build_collector():
    """Return the path of an OpenTelemetry Collector with only the components that the manual uses."""
    executable = CACHE / f"otelcol-{COLLECTOR_VERSION}"
    if not executable.exists():
        go = find_go()
        with make_scratch_folder() as folder:
            shutil.copy(SOURCES / "collector.go", folder)
            requirements = [f"-require={module}" for module in COLLECTOR_MODULES]
            run_tool(go, "mod", "init", "collector", cwd=folder)
            run_tool(go, "mod", "edit", *requirements, cwd=folder)
            run_tool(go, "build", "-mod=mod", *QUICK_BUILD, cwd=folder)
            Path(folder, "collector").rename(executable)
    return executable


def build_telegraf():
    """Return the path of a Telegraf with only the plugins that the manual uses."""
    executable = CACHE / f"telegraf-{TELEGRAF_VERSION}"
    if not executable.exists():
        package = f"github.com/influxdata/telegraf/cmd/telegraf@v{TELEGRAF_VERSION}"
        with make_scratch_folder() as folder:
            argv = [find_go(), "install", "-tags", TELEGRAF_TAGS, *QUICK_BUILD, package]
            run_tool(*argv, cwd=folder, env={**os.environ, "GOBIN": folder})
            Path(folder, "telegraf").rename(executable)
    return executable


def unpack_debian(*packages):
    """Return a folder with the files of Debian's packages, and of those that they need and this machine lacks.

    Installing them would start a service, and replace the machine's own log daemon.
    """
    root = CACHE / packages[0]
    if not root.exists():
        apt = program("apt-get", "apt")
        subprocess.run([apt, "update"], capture_output=True, check=False)  # only root may, and old lists often do
        with make_scratch_folder() as folder:
            plan = run_tool(apt, "--simulate", "--no-install-recommends", "install", *packages, cwd=folder)
            run_tool(apt, "download", *{*packages, *re.findall(r"^Inst (\S+)", plan, re.MULTILINE)}, cwd=folder)
            for archive in Path(folder).glob("*.deb"):
                run_tool("dpkg", "--extract", archive, "root", cwd=folder)
            Path(folder, "root").rename(root)
    return root


def fetch_syslog_ng():
    return unpack_debian("syslog-ng-core", "syslog-ng-mod-http")


def fetch_rsyslog():
    return unpack_debian("rsyslog", "rsyslog-kafka")


def fetch_camel():
    """Return its class path."""
    artifacts = [f"org.apache.camel:camel-{name}:{CAMEL_VERSION}" for name in ("main", "core", "http")]
    return fetch_jars(CACHE / f"camel-{CAMEL_VERSION}", *artifacts, "org.slf4j:slf4j-simple:2.0.17")


def fetch_flume():
    """Return its class path."""
    return fetch_jars(
        CACHE / f"flume-{FLUME_VERSION}",
        f"org.apache.flume:flume-ng-node:{FLUME_VERSION}",
        f"org.apache.flume.flume-ng-channels:flume-kafka-channel:{FLUME_VERSION}",
        f"org.apache.flume.flume-ng-sources:flume-taildir-source:{FLUME_VERSION}",
        "org.slf4j:slf4j-simple:1.7.36",
    )
