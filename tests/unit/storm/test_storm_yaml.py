"""Storm's keys are translated, ignored or refused."""

import pytest

from rainband import InvalidConfig
from rainband.core.config.sources import read_settings


@pytest.fixture
def read(tmp_path):
    def settings(*lines):
        (tmp_path / "storm.yaml").write_text("\n".join(lines))
        return read_settings(tmp_path / "storm.yaml", {}, {})

    return settings


def test_translated_and_ignored(read, caplog):
    assert read(
        "storm.zookeeper.servers: [a, b]",
        "storm.zookeeper.port: '2182'",
        "storm.local.dir: /data",
        "nimbus.seeds: 'm,n:1'",
        "nimbus.thrift.port: 7000",
        "topology.max.spout.pending: null",
        "topology.sleep.spout.wait.strategy.time.ms: 5",
        "worker.childopts: -Xmx1g",
        "supervisor.scheduler.meta: {rack: one}",
    ) == {
        "nimbus.state": "zookeeper://a:2182,b:2182/rainband-storm",
        "state.dir": "/data",
        "nimbus.seeds": ("m:7000", "n:1"),
        "nimbus.port": 7000,
        "topology.spout.wait.ms": 5.0,
    }
    assert "supervisor.scheduler.meta, worker.childopts" in caplog.text


def test_nimbus_host_is_a_seed_only_in_storms_files(read):
    assert read("nimbus.host: m") == {"nimbus.host": "m"}
    assert read("nimbus.host: m", "ui.childopts: x") == {"nimbus.seeds": ("m:6627",)}


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("nimbus.authorizer: SimpleACLAuthorizer", "authentication.*nimbus.authorizer"),
        ("storm.thrift.transport: KerberosSaslTransportPlugin", "authentication"),
        ("worker.childopt: x", "Did you mean 'worker.childopts'"),
    ],
)
def test_refused(read, line, said):
    with pytest.raises(InvalidConfig, match=said):
        read("storm.local.dir: /data", line)


def test_capacities_may_be_quoted(read):
    assert read(
        'supervisor.cpu.capacity: "400.0"',
        "supervisor.memory.capacity.mb: '4096'",
        'supervisor.resources.map: {gpu.count: "2"}',
    ) == {"supervisor.resources": {"cpu": 4, "memory_mb": 4096, "gpu.count": 2}}


@pytest.mark.parametrize("amount", ["4 GB", "nan", "-1"])
def test_the_notice_names_an_invalid_capacity(read, caplog, amount):
    settings = read("supervisor.cpu.capacity: 400", f"supervisor.memory.capacity.mb: '{amount}'")
    assert settings == {"supervisor.resources": {"cpu": 4}}
    assert "ignored: supervisor.memory.capacity.mb" in caplog.text
