"""What Nimbus puts into the timeline of a topology name, and what the store keeps of it."""

import pytest
from msgspec.structs import replace

from kit.clusters import WALL, beat, heartbeat, word_count
from rainband.cli.text.timeline import fold_old_errors
from rainband.errors import StoreError, TopologyNotFound
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.reporting.events import EventRecorder
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.event_store import KEPT_S, PER_KIND_MAX, EventStore
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.nimbus.store.repeated_events import CRASH_LOOP_GAP_S
from rainband.records.events import Event, GetEvents
from rainband.records.heartbeats import ErrorRecord, HeldErrors, TaskCount
from rainband.records.requests import Activate, Deactivate, Failure, GetErrors, Kill, Rebalance, Submit
from rainband.records.statistics import Errors


class Cluster:
    """A Nimbus with its timeline. Supervisor "a" runs the topology "wc" on one worker."""

    def __init__(self, directory=None):
        self.directory = directory
        self.store = MemoryStore()
        self.now = 0.0
        self.restart()
        self.call(heartbeat())
        self.call(Submit("wc", word_count().encode()))

    @property
    def wall(self):
        return WALL + self.now

    def restart(self, errors=None):
        self.core = NimbusCore(self.store, MemoryBlobs(), {}, self.now, require_bundle=False, errors=errors or {})
        self.recorder = EventRecorder(EventStore(self.directory))

    def call(self, request, after_s=1.0):
        self.now += after_s
        response = self.core.handle(request, self.now, self.wall)
        assert not isinstance(response, Failure), response
        self.core.tick(self.now)
        self.recorder.record(self.core.timeline, self.wall)
        return response

    def report(self, *errors, after_s=1.0, tasks=(), **fields):
        entry = self.core.find_entry("wc")
        workers = [
            beat(entry.topology_id, slot.port, 1, *tasks, version=entry.assignment.version, errors=errors, **fields)
            for slot in entry.slots
        ]
        self.call(heartbeat("a", *workers), after_s)

    def deploy(self, **fields):
        self.call(Submit("wc", word_count().encode(), replace=True, wait_s=0.0, **fields))

    def error(self, text="ValueError: 7", **fields):
        fields = {"cause": "ValueError in wc.py:3", "traceback": "Traceback ...", "task": 6, **fields}
        return ErrorRecord("split", host="127.0.0.1", port=6700, at=self.wall, error=text, **fields)

    def death(self, pid=100, port=6700):
        text = f"worker {pid} ended: killed by SIGKILL"
        return ErrorRecord("__system", 0, "127.0.0.1", port, self.wall, text, is_fatal=True)

    def events(self, name="wc", **fields):
        return self.recorder.answer(GetEvents(name, **fields), self.core.find_entry, self.wall).events

    def lines(self):
        """The events after the first submit."""
        return [(event.kind, event.version, event.text) for event in self.events()[1:]]

    def earlier_errors(self, component=None):
        return self.recorder.add_earlier(Errors(), self.core.find_entry("wc"), component, self.wall).earlier


def test_each_command_is_one_event_and_they_outlast_a_kill():
    cluster = Cluster()
    for request in Deactivate("wc"), Deactivate("wc"), Activate("wc"), Rebalance("wc", 0.0, 2, {"count": 4}):
        cluster.call(request)
    cluster.report()
    cluster.call(Rebalance("wc", 0.0, None, {"split": 5}))
    cluster.deploy()
    cluster.deploy(rollback_to=1, active=False)
    cluster.call(Kill("wc", 0.0))
    sizes = "from 2 workers to 1, count from 4 executors to 2, split from 5 executors to 2"
    assert [(event.kind, event.version, event.text) for event in cluster.events()] == [
        ("submitted", 1, "submitted with 1 worker"),
        ("paused", 1, "paused by deactivate"),
        ("resumed", 1, "resumed by activate"),
        ("rescaled", 1, "rescaled: from 1 worker to 2, count from 2 executors to 4"),
        ("rescaled", 1, "rescaled: split from 2 executors to 5"),
        ("deployed", 2, f"deployed in place of version 1: {sizes}"),
        ("rolled_back", 3, "rolled back to version 1, paused"),
        ("killed", 3, "killed"),
    ]
    assert [event.kind for event in cluster.events(limit=2)] == ["rolled_back", "killed"]
    assert [event.kind for event in cluster.events(seconds=0.5)] == ["killed"]
    cluster.now += 60
    assert cluster.events(seconds=10) == ()
    with pytest.raises(TopologyNotFound):
        cluster.events("cw")


def test_a_failure_is_not_taken_for_a_pause():
    cluster = Cluster()
    cluster.report(failure="the sink at redis://u:hunter2@db is gone\nTraceback ...")
    assert cluster.lines() == [("failed", 1, "failed: the sink at redis://u:***@db is gone")]


def test_a_lost_host_is_followed_by_the_move():
    cluster = Cluster()
    for _ in range(4):
        cluster.call(heartbeat("b"), after_s=10.0)
    assert cluster.lines() == [
        ("host_lost", 1, "lost supervisor a: it has been silent for 30 s"),
        ("moved", 1, "tasks moved from a:6700 to b:6700"),
    ]
    assert cluster.events()[1].workers == ("127.0.0.1:6700",)


def test_a_quick_reboot_is_an_event_but_a_supervisor_that_adopts_its_workers_is_not():
    cluster = Cluster()
    cluster.call(replace(heartbeat(is_cold_start=False), incarnation=2))
    cluster.call(replace(heartbeat(is_cold_start=True), incarnation=3))
    assert [kind for kind, _, _ in cluster.lines()] == ["host_restarted"]


def test_an_error_is_one_masked_event_per_version_even_through_a_rescaling_and_a_restart(tmp_path):
    cluster = Cluster(tmp_path)
    cluster.report(cluster.error("ValueError: redis://u:hunter2@db", traceback="at redis://u:hunter2@db"))
    cluster.report(cluster.error(), cluster.error("a notice", cause="", count=0))
    cluster.call(Rebalance("wc", 0.0, None, {"split": 5}))
    cluster.restart()
    cluster.report(cluster.error())
    cluster.deploy()
    cluster.report(cluster.error())
    first, second = [event for event in cluster.events() if event.kind == "error"]
    assert (first.version, first.text) == (1, "new error in split: ValueError: redis://u:***@db")
    assert first.error.traceback == "at redis://u:***@db"
    assert (second.version, second.error.error) == (2, "ValueError: 7")


def test_the_errors_of_a_version_that_ends_at_once_are_kept_with_their_count():
    cluster = Cluster()
    error = cluster.error()
    cluster.report(error, after_s=0.1, held_errors=(HeldErrors("split", error.cause, 40, cluster.wall),))
    assert cluster.earlier_errors() == ()
    cluster.call(Kill("wc", 0.0), after_s=0.1)
    cluster.call(Submit("wc", word_count().encode()))
    [event] = cluster.earlier_errors()
    assert (event.version, event.error.count, event.error.traceback) == (1, 41, "Traceback ...")
    assert cluster.earlier_errors("count") == ()


def test_a_crash_loop_is_one_event_even_through_a_restart(tmp_path):
    cluster = Cluster(tmp_path)
    for pid in range(100, 103):
        cluster.report(last := cluster.death(pid))
    topology_id = cluster.core.find_entry("wc").topology_id
    cluster.restart(errors={topology_id: cluster.call(GetErrors("wc")).errors})
    cluster.report(last)  # it was not confirmed, so its supervisor sends it again
    cluster.report(cluster.death(port=6701))
    cluster.report(after_s=CRASH_LOOP_GAP_S)
    cluster.report(cluster.death())
    loop, later = [event for event in cluster.events() if event.kind == "worker_died"]
    assert loop.text == "worker on 127.0.0.1:6700 died: killed by SIGKILL"
    assert (loop.count, loop.workers, later.count) == (4, ("127.0.0.1:6700", "127.0.0.1:6701"), 1)
    assert loop in cluster.events(seconds=cluster.wall - loop.last_at)


def test_a_worker_dies_once_even_if_several_of_its_tasks_fail_to_load():
    cluster = Cluster()
    cluster.report(*[cluster.error(task=task, is_fatal=True) for task in (6, 7)])
    assert [(event.kind, event.count) for event in cluster.events()[1:]] == [("worker_died", 1)]


def test_errors_that_the_previous_version_had_share_one_line():
    cluster = Cluster()
    routine = [{"text": "ValueError: 7"}, {"text": "KeyError: 'CHF'", "cause": "KeyError in wc.py:5"}]
    cluster.report(*[cluster.error(**fields) for fields in routine])
    cluster.deploy()
    cluster.report(*[cluster.error(**fields) for fields in routine], cluster.error("Typo", cause="Typo in wc.py:9"))
    assert cluster.lines()[3] == ("error", 2, "same error as before in split: ValueError: 7")
    texts = [event.text for event in fold_old_errors(cluster.events())[4:]]
    assert texts == ["2 earlier errors continue (see events --all)", "new error in split: Typo"]


def test_each_outage_begins_and_ends_once_through_restarts_and_deploys(tmp_path):
    def report(outage="", **fields):
        cluster.report(tasks=(TaskCount(6, "split", outage=outage),), **{"uptime_s": cluster.now + 100, **fields})

    cluster = Cluster(tmp_path)
    for outage in ("it is down", "it is down", "", "it is down again"):
        report(outage)
    cluster.restart()
    cluster.core.record_start()
    report("it is down again")
    cluster.deploy()
    report(uptime_s=1.0)  # it has not tried yet
    report("it is down again")
    report()
    assert [text for _, _, text in cluster.lines()] == [
        "outage in split: it is down",
        "outage in split ended after 2 s",
        "outage in split: it is down again",
        "Nimbus at in process restarted or took over",
        "deployed in place of version 1",
        "outage in split ended after 5 s",
    ]


def test_a_rollback_has_its_reason_and_a_kill_its_savepoint():
    cluster = Cluster()
    cluster.deploy()
    cluster.deploy(rollback_to=1, reason="redis://u:hunter2@db is down")
    cluster.call(Kill("wc", 0.0, savepoint_file="/backups/wc.savepoint"))
    assert [text for _, _, text in cluster.lines()[1:]] == [
        "rolled back to version 1; --verify found: redis://u:***@db is down",
        "killed, with a savepoint in /backups/wc.savepoint",
    ]


def event_at(at, kind="deployed", traceback=None):
    error = None if traceback is None else ErrorRecord("split", 6, "a", 6700, at, "Oops", traceback, cause=f"at {at}")
    return Event("wc", at, kind, "text", 1, "wc-1-1", 0.0, last_at=at, error=error)


def test_a_flood_of_errors_does_not_displace_a_deploy():
    store = EventStore(None)
    store.add([event_at(1.0), *[event_at(2.0 + number, "error", "") for number in range(PER_KIND_MAX + 5)]], 500.0)
    assert [event.at for event in store.read("wc", 0.0)] == [1.0, *[7.0 + number for number in range(PER_KIND_MAX)]]


def test_a_full_file_loses_its_oldest_tracebacks():
    store = EventStore(None, bytes_max=200_000)
    store.add([event_at(1.0), *[event_at(2.0 + number, "error", "x" * 8000) for number in range(100)]], 500.0)
    times = [event.at for event in store.read("wc", 0.0)]
    assert (times[0], times[-1], store.trouble) == (1.0, 101.0, "")
    assert len(times) < 25


def test_old_events_are_deleted():
    store = EventStore(None)
    store.add([event_at(1.0), event_at(KEPT_S)], KEPT_S + 2)
    assert [event.at for event in store.read("wc", 0.0)] == [KEPT_S]


def test_a_damaged_file_is_set_aside(tmp_path, caplog):
    (tmp_path / "events.db").write_bytes(b"not a database" * 100)
    cluster = Cluster(tmp_path)
    cluster.call(Deactivate("wc"))
    assert [event.kind for event in cluster.events()] == ["submitted", "paused"]
    assert (tmp_path / "events.db.damaged").read_bytes() == b"not a database" * 100
    assert caplog.text.count("was damaged") == 1


def test_a_file_that_cannot_be_opened_is_not_taken_for_an_empty_timeline(tmp_path, caplog):
    (tmp_path / "events.db").mkdir()
    cluster = Cluster(tmp_path)
    cluster.call(Deactivate("wc"))
    with pytest.raises(StoreError, match="cannot store the timeline"):
        cluster.events()
    assert cluster.earlier_errors() == ()
    assert caplog.text.count("cannot store the timeline") == 1


@pytest.mark.parametrize(
    ("original", "damaged"),
    [(b"CREATE INDEX", b"CREATE \xffNDEX"), (b"\xa5error", b"\xa5errxr"), (b"Oops", b"O\xffps")],
    ids=["schema", "field", "text"],
)
def test_a_wrong_byte_does_not_keep_new_events_out(tmp_path, original, damaged):
    event = event_at(1.0, "worker_died", "")
    store = EventStore(tmp_path)
    store.add([event], 1.0)
    store.close()
    path = tmp_path / "events.db"
    path.write_bytes(path.read_bytes().replace(original, damaged))
    store = EventStore(tmp_path)
    store.add([repeat := replace(event, at=2.0, last_at=2.0)], 2.0)
    assert store.read("wc", 0.0)[-1] == repeat
