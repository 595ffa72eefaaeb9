"""What desktops, pods and company networks put around rainband."""

import os
import resource
import runpy
import sys
from types import SimpleNamespace

import psutil
import pytest

import rainband
from rainband.cli.commands.daemons import announce
from rainband.cli.options import load_settings
from rainband.cli.process import raise_open_file_limit
from rainband.connectors.files.source.listing import LocalFiles
from rainband.core.config.sources import read_settings
from rainband.errors import InvalidConfig, UsageError
from rainband.packaging.bundle import build_bundle, open_bundle
from rainband.streams import StreamBuilder
from rainband.supervisor import processes
from rainband.supervisor.embedded import PROXIES, EmbeddedCluster

STRAY_FILES = ["a.log:Zone.Identifier", "a.log\uf03aZone.Identifier", "Icon\r", ".DS_Store", "._a.log"]


@pytest.mark.parametrize("pattern", [".", "*"])
def test_stray_files_are_not_data(tmp_path, pattern):
    for name in "a.log", "Thumbs.db", "desktop.ini", *STRAY_FILES:
        (tmp_path / name).write_text("text")
    assert [entry.path for entry in LocalFiles([pattern], str(tmp_path)).matching()] == ["a.log"]


def test_a_screenshot_is_uploaded_and_stray_files_are_not(tmp_path):
    screenshot = "Screenshot at 9.41.00\u202fAM.png"
    for name in screenshot, *STRAY_FILES:
        (tmp_path / name).touch()
    builder = StreamBuilder("job")
    builder.source([1]).print()
    open_bundle(build_bundle(builder.create_topology(), tmp_path), tmp_path / "home")
    assert os.listdir(tmp_path / "home" / "code") == [screenshot]


def test_service_variables_are_not_settings():
    suffixes = ["SERVICE_HOST", "SERVICE_PORT", "SERVICE_PORT_HTTP", "PORT_80_TCP", "PORT_53_UDP_ADDR"]
    links = {f"RAINBAND_UI_{suffix}": "80" for suffix in suffixes} | {"RAINBAND_UI_PORT": "tcp://service.invalid:80"}
    assert read_settings(None, links | {"RAINBAND_NIMBUS_PORT": "7000"}, {}) == {"nimbus.port": 7000}
    with pytest.raises(InvalidConfig, match="RAINBAND_UI_PROT"):
        read_settings(None, links | {"RAINBAND_UI_PROT": "80"}, {})


@pytest.mark.parametrize("error", [SystemError, OSError, psutil.AccessDenied])
def test_an_unreadable_process_does_not_hide_a_worker(tmp_path, monkeypatch, error):
    def read_command_line(process):
        if process.pid != os.getpid():
            raise error
        return ["rainband.worker", "--home", str(tmp_path / "job"), "--port", "6700"]

    monkeypatch.setattr(psutil.Process, "cmdline", read_command_line)
    monkeypatch.setattr(os, "getsid", lambda pid: pid)
    assert [worker.port for worker in processes.found_workers(tmp_path)] == [6700]


def test_windows_is_pointed_to_wsl(monkeypatch):
    monkeypatch.setitem(vars(sys), "platform", "win32")
    with pytest.raises(ImportError, match="WSL"):
        runpy.run_path(rainband.__file__)


@pytest.mark.parametrize(
    ("soft", "hard", "raised"),
    [(256, resource.RLIM_INFINITY, [1024]), (256, 4096, [1024]), (256, 512, [512]), (2048, 4096, [])],
)
def test_a_low_limit_of_open_files_is_raised(monkeypatch, soft, hard, raised):
    calls = []
    monkeypatch.setattr(resource, "getrlimit", lambda _: (soft, hard))
    monkeypatch.setattr(resource, "setrlimit", lambda _, limits: calls.append(limits))
    raise_open_file_limit()
    assert calls == [(limit, hard) for limit in raised]


def test_the_daemons_of_up_get_their_settings_in_a_private_file(tmp_path, monkeypatch):
    monkeypatch.setenv("RAINBAND_NIMBUS_BUNDLES_URL", "s3://overridden/")
    monkeypatch.setattr(processes, "start_process", lambda argv, **how: SimpleNamespace(pid=0, argv=argv))
    cluster = EmbeddedCluster(tmp_path, settings={"nimbus.bundles.url": "sftp://ann:hunter2@host/bundles"})
    cluster._start("nimbus")
    argv = cluster.children["nimbus"].argv
    assert "hunter2" not in " ".join(argv)
    assert (tmp_path / "nimbus.settings").stat().st_mode & 0o777 == 0o600
    assert load_settings(None, (argv[-1],))["nimbus.bundles.url"] == "sftp://ann:hunter2@host/bundles"
    with pytest.raises(UsageError, match="Use -c KEY=VALUE"):
        load_settings(None, ("@missing",))


def test_only_the_supervisors_of_up_get_the_mirror(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "mirror.toml").touch()
    monkeypatch.setenv("UV_CONFIG_FILE", "mirror.toml")
    (tmp_path / "aws").mkdir()
    monkeypatch.setenv("UV_INDEX_MIRROR_USERNAME", "aws")
    monkeypatch.setattr(processes, "start_process", lambda argv, **how: SimpleNamespace(pid=0, argv=argv, **how))
    cluster = EmbeddedCluster(tmp_path)
    for name in cluster.names:
        cluster._start(name)
    nimbus, supervisor = cluster.children.values()
    assert supervisor.env["UV_CONFIG_FILE"] == str(tmp_path / "mirror.toml")
    assert supervisor.env["UV_INDEX_MIRROR_USERNAME"] == "aws"
    assert "UV_CONFIG_FILE" not in nimbus.env
    assert load_settings(None, (supervisor.argv[-1],))["supervisor.worker.env"] == ()
    assert processes.environment(supervisor.env) == processes.environment()


@pytest.mark.parametrize("as_json", [False, True])
@pytest.mark.parametrize("passed", [[], ["HTTPS_*"]])
def test_up_names_a_withheld_proxy_without_its_value(tmp_path, monkeypatch, capsys, passed, as_json):
    for name in *PROXIES, *map(str.upper, PROXIES):
        monkeypatch.setenv(name, "")
    monkeypatch.setenv("HTTPS_PROXY", "http://me:hunter2@proxy.invalid")
    monkeypatch.setenv("NO_PROXY", "localhost")
    announce(EmbeddedCluster(tmp_path, settings={"supervisor.worker.env": passed}), as_json, known=True, page=None)
    output = "".join(capsys.readouterr())
    assert ("--pass-env HTTPS_PROXY --pass-env NO_PROXY" in output) == ("--pass-env" in output) == (not passed)
    assert "hunter2" not in output
