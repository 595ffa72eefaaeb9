"""When a supervisor starts, uses and gives up spare workers and waiting load checks. The processes are fakes."""

import os
import threading
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from kit.clusters import word_count
from rainband.core.config.resources import ASKED
from rainband.core.config.settings import Config
from rainband.messaging.keys import key_file
from rainband.records.checkpoints import Checkpoint
from rainband.records.deploys import CheckLoad, LoadResult
from rainband.records.placement import Assignment, Placement, Slot, TopologyStatus
from rainband.records.spares import SPARES, SpareOrder
from rainband.runtime.host.directories import LOAD_RESULT, PLAN, SpareFiles
from rainband.supervisor import processes
from rainband.supervisor.code import load_checks
from rainband.supervisor.disk import SupervisorDisk
from rainband.supervisor.resources.host_shares import THREADS, HostShares
from rainband.supervisor.slots import spares
from rainband.supervisor.slots.spare_rules import MB, SpareNeed, merge_needs

ID = "wc-2-0"


class FakeProcess:
    pid = 0

    def __init__(self, argv, cwd, env):
        self.argv = argv
        self.home = cwd
        self.env = env
        self.identity = self
        self.is_alive = True
        self.stopped = False
        self.give_order()

    def load(self, pulse=1):
        path = SpareFiles(Path(self.argv[5])).pulse
        path.touch()
        os.utime(path, (pulse, pulse))

    def give_order(self, sets_free=False):
        (self.home / LOAD_RESULT).write_bytes(msgspec.msgpack.encode(LoadResult()))

    def alive(self):
        return self.is_alive

    def kill(self):
        self.is_alive = False

    end = kill

    def reap(self):
        return SimpleNamespace(cause="exit code 9")


def prepare_home(home, plan, call=None):
    home.mkdir()
    (home / PLAN).write_bytes(plan)


class Host:
    def __init__(self, disk):
        self.disk = disk
        self.started = []
        self.left_mb = 10_000
        self.excess = ""
        plan = word_count()
        components = {name: replace(component, digest="d") for name, component in plan.components.items()}
        self.plan = replace(plan, components=components, config={SPARES: "always"})
        config = Config.layer({"supervisor.worker.memory.mb": 500})
        self.spares = spares.Spares(config, disk, HostShares(disk, {}, 4, False), "host", None)

    def start(self, argv, cwd, log, env):
        self.started.append(FakeProcess(argv, cwd, env))
        return self.started[-1]

    def place(self, spout_port=2):
        placements = [
            Placement(executor, Slot("a", spout_port if executor.component == "lines" else 1), 1)
            for executor in self.plan.executors()
        ]
        return Assignment(ID, 1, TopologyStatus.ACTIVE, tuple(placements), {"a": "host"})

    def order(self):
        self.spares.follow([SpareOrder("t", "", self.plan.encode(), self.place(), 300 * MB)])
        for thread in self.spares._stagings.values():
            thread.join()
        self.spares.look(0.0)
        return self.started

    def take(self, port, **placement):
        self.disk.memory.assignments[ID] = self.place(**placement)
        self.spares.follow([SpareOrder("t", ID)])
        self.spares.move_in(ID)
        return self.spares.take(ID, port, ["command"])

    def look(self, now):
        self.spares.keep_standing(self.disk.memory.assignments, now)
        self.spares.look(now)

    def notice(self):
        return self.spares.report()["t"].notice.error


@pytest.fixture
def host(tmp_path, monkeypatch):
    host = Host(SupervisorDisk(tmp_path, "a"))
    monkeypatch.setattr(processes, "start_waiting", host.start)
    monkeypatch.setattr(processes, "take_sample", lambda process, passes: process)
    monkeypatch.setattr(spares, "memory_left", lambda: host.left_mb * MB)
    monkeypatch.setattr(spares, "own_bytes", lambda pid: 0)
    monkeypatch.setattr(spares, "describe_excess", lambda pid, limit_mb: host.excess.format(limit_mb))
    monkeypatch.setattr(spares, "prepare_home", prepare_home)
    monkeypatch.setattr(load_checks, "prepare_home", prepare_home)
    yield host
    host.disk.close()


def test_each_slot_takes_the_spare_with_its_components(host):
    bolts, spout = host.order()
    assert (spout.argv[7:], spout.env[THREADS]) == (["lines"], "2")
    bolts.load()
    spout.load()
    assert [host.take(2), host.take(1), host.take(1)] == [spout, bolts, None]
    host.spares.follow([])
    host.spares.look(1.0)
    host.disk.sweep()
    assert spout.is_alive
    assert spout.home.resolve() == host.disk.home(ID)
    host.disk.remove_home(ID)
    host.spares.look(2.0)
    assert not list(host.disk.topologies.iterdir())


def test_nothing_is_left_of_a_withdrawn_order(host):
    host.order()
    host.spares.follow([])
    host.look(1.0)
    assert [spare.is_alive for spare in host.started] == [False, False]
    assert not list(host.disk.topologies.iterdir())


def test_spares_that_are_loading_count_against_the_memory(host):
    host.left_mb = 700
    assert len(host.order()) == 1
    assert "needs about 300 MB of memory, but the host can spare only 272 MB" in host.notice()


def test_a_worker_with_a_gpu_gets_no_spare(host):
    host.plan.components["count"] = replace(host.plan.components["count"], config={ASKED: {"gpu": 0.5}})
    assert [spare.argv[7:] for spare in host.order()] == [["lines"]]
    assert "GPU" in host.notice()


@pytest.mark.parametrize(
    ("of_spares", "of_host", "reason"),
    [
        ({"is_alive": False}, {}, "it ended with exit code 9"),
        ({"stopped": True}, {}, "it stopped responding"),
        ({}, {"left_mb": 100}, "only 100 MB of memory left"),
        ({}, {"excess": "more than {} MB"}, "more than 500 MB"),
    ],
)
def test_a_failed_spare_is_not_taken(host, of_spares, of_host, reason):
    for spare in host.order():
        spare.load()
        vars(spare).update(of_spares)
    vars(host).update(of_host)
    assert host.take(1) is None
    assert reason in host.notice()
    assert not any(spare.is_alive for spare in host.started)


def test_spares_with_other_threads_end_before_the_worker_starts(host):
    for spare in host.order():
        spare.load()
    host.look(1)
    assert host.take(1, spout_port=1) is None
    assert "the placement has changed" in host.notice()
    assert not any(spare.is_alive for spare in host.started)


def test_spares_that_hang_are_given_up(host):
    waiting, importing = host.order()
    for now in (1, 60, 120):
        assert host.spares.report()["t"].is_loading
        waiting.load(pulse=now)
        host.look(now)
    assert (waiting.is_alive, importing.is_alive) == (True, False)
    assert "took more than 120 s" in host.notice()
    assert not host.spares.report()["t"].is_loading
    host.look(130)
    assert not waiting.is_alive


@pytest.mark.parametrize(("setting", "counts"), [("always", [1, 1, 2, 2, 2, 3]), ("planned", [0] * 6)])
def test_one_spare_stands_by_and_is_replaced_after_growing_delays(host, setting, counts):
    prepare_home(host.disk.home(ID), replace(host.plan, config={SPARES: setting}).encode())
    host.disk.memory.assignments[ID] = host.place()
    for now, count in zip((0, 1, 3, 4, 11, 12), counts, strict=True):
        for spare in host.started:
            assert sorted(spare.argv[7:]) == ["count", "lines", "split"]
            spare.kill()
        host.look(now)
        assert len(host.started) == count
    host.disk.memory.assignments.clear()
    host.spares.follow([])
    assert not any(spare.is_alive for spare in host.started)


@pytest.mark.parametrize(
    ("ending", "alive"), [("savepoint", [False]), ("abandoned", [False]), ("other code", [False, False])]
)
def test_one_process_makes_all_checks_of_a_deploy(host, ending, alive):
    answered = threading.Semaphore(0)
    checker = load_checks.LoadChecker("a", host.disk.topologies, {}, 60.0, None, answered.release, key_file())
    state = Checkpoint(0, 0, (), 0.0)

    def check(token, plan=host.plan, **fields):
        checker.want([CheckLoad(token, plan.encode(), **fields)])
        assert answered.acquire(timeout=60)
        assert checker.results() == {token: LoadResult()}

    checker.keep(["t"])
    check("t")
    check("early", savepoint=state, is_early=True)
    assert [process.is_alive for process in host.started] == [True]
    if ending == "abandoned":
        checker.keep([])
    else:
        check("last", host.plan if ending == "savepoint" else word_count(), savepoint=state)
    assert [process.is_alive for process in host.started] == alive
    assert not list(host.disk.topologies.iterdir())


def test_another_topology_gets_neither_the_spares_nor_their_home(host):
    for spare in host.order():
        spare.load()
    host.disk.memory.assignments["other-3-0"] = host.place()
    host.spares.move_in("other-3-0")
    assert host.spares.take("other-3-0", 1, ["command"]) is None
    assert host.take(1) is host.started[0]


def test_a_spare_that_still_imports_ends_before_the_worker_starts(host):
    host.order()
    host.spares._clock = SimpleNamespace(now=lambda: 1.0, wall=lambda: 1.0)
    assert host.take(1) is None
    assert "still importing" in host.notice()
    assert not any(spare.is_alive for spare in host.started)


def test_no_spare_starts_without_its_code(host, monkeypatch):
    monkeypatch.setattr(spares, "prepare_home", lambda home, *_: home.read_bytes())
    assert host.order() == []
    assert "could not be fetched" in host.notice()


def test_the_slots_of_other_hosts_get_no_spare_here(host):
    host.disk.memory.supervisor = "b"
    assert host.order() == []


def test_a_standing_spare_stays_until_the_placement_changes(host):
    prepare_home(host.disk.home(ID), host.plan.encode())
    for now, spout_port in enumerate([2, 2, 1]):
        host.disk.memory.assignments[ID] = host.place(spout_port)
        host.look(now)
    assert [spare.is_alive for spare in host.started] == [False, True]


def test_workers_share_a_spare_only_if_their_processes_are_alike():
    kinds = [("1", None, False), ("2", None, False), ("1", 500, False), ("1", None, True)]
    needs = [SpareNeed(1, *kind, frozenset()) for kind in kinds]
    assert merge_needs(needs + needs) == needs


class Checks:
    """A load checker whose first process waits for the state of its deploy."""

    def __init__(self, host):
        self.host = host
        self.answered = threading.Semaphore(0)
        topologies = host.disk.topologies
        self.checker = load_checks.LoadChecker("a", topologies, {}, 60.0, None, self.answered.release, key_file())
        self.checker.keep(["t"])
        self.check("t", savepoint=None)

    def check(self, token, name="wc", **fields):
        plan = replace(self.host.plan, name=name).encode()
        self.checker.want([replace(CheckLoad(token, plan, Checkpoint(0, 0, ()), is_early=True), **fields)])
        assert self.answered.acquire(timeout=60)
        return self.checker.results()[token]


@pytest.mark.parametrize(
    ("fields", "is_stopped", "survives"),
    [
        pytest.param({"name": "other"}, False, True, id="another topology"),
        pytest.param({"warm_ups": ("slot",)}, False, True, id="a warm-up"),
        pytest.param({"savepoint": None}, False, False, id="another deploy"),
        pytest.param({}, True, False, id="a stopped process"),
    ],
)
def test_other_checks_get_a_new_process_that_does_not_stay(host, fields, is_stopped, survives):
    checks = Checks(host)
    host.started[0].stopped = is_stopped
    assert checks.check("next", **fields) == LoadResult()
    assert [process.is_alive for process in host.started] == [survives, False]
    checks.checker.close()
    assert not host.started[0].is_alive


def test_a_process_that_hangs_on_state_does_not_pass_with_its_earlier_result(host):
    checks = Checks(host)
    checks.checker.timeout_s = load_checks.LOOK_S
    (process,) = host.started
    process.give_order = lambda: None
    assert checks.check("state").problem.startswith("importing its code took more than")
    assert not process.is_alive


def test_a_repeated_heartbeat_reply_changes_no_check(host):
    checker = Checks(host).checker
    check = checker.checks["t"]
    checker.keep(["t"])
    checker.want([check.request])
    assert checker.checks["t"] is check
    assert (host.started[0].is_alive, check.cancelled.is_set()) == (True, False)
    checker.want([])
    assert check.cancelled.is_set()
