"""The threads, GPUs and variables that a worker gets."""

from random import Random

import pytest

from rainband import Bolt, TopologyBuilder
from rainband.records.placement import Assignment, Placement, Slot, TopologyStatus
from rainband.runtime.host.directories import PLAN
from rainband.sources import IterableSpout
from rainband.supervisor.disk import SupervisorDisk
from rainband.supervisor.processes import environment
from rainband.supervisor.resources.devices import allocate, devices_in, overcommitted
from rainband.supervisor.resources.host_shares import DEVICES, THREADS, HostShares


class Model(Bolt):
    def execute(self, tup): ...


@pytest.fixture
def disk(tmp_path):
    disk = SupervisorDisk(tmp_path, "here")
    yield disk
    disk.close()


def variables(disk, name, bolts, inherited=None, cores=8, there="10.0.0.2", shares_cores=True):
    """The variable on each port. The spout is on port 1, and ports above 9 are on another host."""
    builder = TopologyBuilder("job")
    builder.set_spout("rows", IterableSpout([1], outputs=["n"]))
    ports = {}
    for number, (port, resources) in enumerate(bolts):
        builder.set_bolt(f"bolt{number}", Model(), resources=resources).shuffle_grouping("rows")
        ports[f"bolt{number}"] = port
    plan = builder.create_topology().plan
    where = {executor: ports.get(executor.component, 1) for executor in plan.executors()}
    placements = [Placement(one, Slot("here" if port < 10 else "there", port), 1) for one, port in where.items()]
    hosts = {"here": "10.0.0.1", "there": there}
    disk.memory.assignments["job-1-1"] = Assignment("job-1-1", 1, TopologyStatus.ACTIVE, tuple(placements), hosts)
    disk.home("job-1-1").mkdir()
    (disk.home("job-1-1") / PLAN).write_bytes(plan.encode())
    shares = HostShares(disk, inherited or {}, cores, shares_cores)
    shares.update()
    return [shares.environment("job-1-1", port).get(name) for port in sorted(set(where.values())) if port < 10]


@pytest.mark.parametrize(
    ("bolts", "cores", "threads"),
    [
        ([(1, {})], 8, ["8"]),
        ([(2, {}), (3, {}), (10, {})], 8, ["2", "2", "2"]),
        ([(2, {})], 0.5, ["1", "1"]),
        ([(1, {"cpu": 1.5}), (1, {"cpu": 1})], 8, ["3"]),
        ([(1, {"cpu": 0.1}), (1, {"memory_mb": 5})], 8, ["8"]),
        ([(2, {"cpu": 0.1})], 8, ["4", "1"]),
    ],
)
def test_threads_are_the_reserved_cores_or_an_even_share(disk, bolts, cores, threads):
    assert variables(disk, THREADS, bolts, cores=cores) == threads


def test_the_operators_thread_limit_wins(disk):
    assert variables(disk, THREADS, [(1, {"cpu": 4})], {THREADS: "2"}) == ["2"]


@pytest.mark.parametrize(
    ("inherited", "seen"),
    [({DEVICES: "5,6,7"}, ["5,6,7", "5,6", "7", "7"]), ({}, [None] * 4), ({DEVICES: ""}, [""] * 4)],
)
def test_only_workers_that_reserve_gpus_get_their_own(disk, inherited, seen):
    assert variables(disk, DEVICES, [(2, {"gpu": 2}), (3, {"gpu": 0.5}), (4, {"gpu": 0.5})], inherited) == seen


def test_fractions_that_cannot_be_packed_are_logged(disk, caplog):
    bolts = [(port, {"gpu": 0.6}) for port in (1, 2, 3)]
    assert variables(disk, DEVICES, bolts, {DEVICES: "0,1"}) == ["0", "1", "0"]
    assert "gpu=1.2" in caplog.text


@pytest.mark.parametrize(
    ("devices", "reserved", "held", "expected"),
    [
        ("ab", {1: 1, 2: 1}, {2: "a"}, {1: "b", 2: "a"}),
        ("ab", {1: 0.5, 2: 0.5}, {1: "a", 2: "b"}, {1: "a", 2: "b"}),
        ("ab", {1: 0.5, 2: 0.5, 3: 1}, {1: "a", 2: "b"}, {1: "b", 2: "b", 3: "a"}),
        ("ab", {1: 0.5, 2: 1.5}, {1: "a"}, {1: "a", 2: "ba"}),
        ("ab", {1: 2}, {1: "b"}, {1: "ba"}),
        ("bc", {1: 1, 2: 1}, {1: "a", 2: "b"}, {1: "c", 2: "b"}),
        ("ab", {1: 0, 2: 5}, {1: "a"}, {2: "ab"}),
    ],
)
def test_workers_keep_their_devices_where_they_can(devices, reserved, held, expected):
    allocation = allocate(list(devices), reserved, {port: tuple(own) for port, own in held.items()})
    assert {port: "".join(own) for port, own in allocation.items()} == expected


def test_halves_and_quarters_always_fit_and_a_restarted_supervisor_moves_nothing():
    dice, devices, reserved, held = Random(1), list("abc"), {}, {}
    for _ in range(200):
        changed = reserved | {dice.randrange(6): dice.choice([0, 0, 0.25, 0.5, 1, 1.5, 2])}
        if sum(changed.values()) <= len(devices):
            reserved, held = changed, allocate(devices, changed, held)
            assert not overcommitted(held, reserved)
            assert allocate(devices, reserved, held) == held


def test_devices_are_read_as_cuda_reads_them():
    assert devices_in("GPU-8932f937, 2,-1,3") == ["GPU-8932f937", "2"]


def test_caches_and_thread_limits_reach_workers_but_tokens_do_not():
    kept = {"HF_HOME", "HF_HUB_OFFLINE", "TIKTOKEN_CACHE_DIR", "MKL_NUM_THREADS", "TOKENIZERS_PARALLELISM", DEVICES}
    secrets = {"HF_TOKEN", "HF_HUB_TOKEN", "HF_TOKEN_PATH", "HUGGING_FACE_HUB_TOKEN", "OPENAI_API_KEY"}
    assert environment(dict.fromkeys(kept | secrets, "1")).keys() - {"PYTHONPATH"} == kept


@pytest.mark.parametrize(("shares_cores", "threads"), [(True, ["4"]), (False, ["8"])])
def test_supervisors_on_one_machine_share_its_cores(disk, shares_cores, threads):
    options = {"cores": 8, "there": "10.0.0.1", "shares_cores": shares_cores}
    assert variables(disk, name="OMP_NUM_THREADS", bolts=[(1, {}), (11, {})], **options) == threads
