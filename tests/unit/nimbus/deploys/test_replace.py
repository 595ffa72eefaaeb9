"""New code takes the place of old code: its spouts go on where the old ones stopped, or nothing happens at all."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import Any

import msgspec
import pytest

from kit.clusters import WALL, beat, heartbeat, word_count
from rainband.errors import StoreError
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.entries import read_entries
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.interface import Change
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.records.heartbeats import ErrorRecord, HeartbeatReply, WorkerHeartbeat
from rainband.records.placement import TopologyStatus
from rainband.records.requests import (
    Done,
    Download,
    Failure,
    GetErrors,
    GetTopology,
    Kill,
    Piece,
    Request,
    Response,
    Submit,
    Upload,
)
from rainband.records.statistics import TopologySummary
from rainband.topology.plan import ComponentPlan, Plan, StreamPlan

LINES = 5
POSITION = {LINES: b"line 17"}


class Disk(MemoryStore):
    """Full, as long as it is told so."""

    full = False

    def write(self, epoch: int, changes: Sequence[Change]) -> None:
        if self.full:
            raise StoreError("disk full")
        super().write(epoch, changes)


class Scene:
    """One topology, `wc`, on one of the `slots` of the supervisor `a`, whose spout stands at POSITION."""

    def __init__(self, slots: int = 1) -> None:
        self.store = Disk()
        self.ports = tuple(range(6700, 6700 + slots))
        self.restart()
        self.hear()
        self.old = self.submitted(word_count())
        self.hear(paused=False, pending=3)

    def restart(self) -> None:
        self.nimbus = NimbusCore(self.store, MemoryBlobs(), {}, 0.0, require_bundle=False)

    def ask(self, request: Request, now: float = 0.0) -> Response:
        return self.nimbus.handle(request, now, WALL)

    def submitted(self, plan: Plan, **options: Any) -> str:
        answer = self.ask(Submit("wc", plan.encode(), **options))
        assert isinstance(answer, Done), answer
        return answer.topology_id

    def refused(self, plan: Plan, **options: Any) -> str:
        answer = self.ask(Submit("wc", plan.encode(), replace=True, **options))
        assert isinstance(answer, Failure), answer
        return answer.message

    def hear(self, now: float = 0.0, **fields: Any) -> None:
        """The supervisor reports; its worker, if there is one, knows the newest assignment."""
        workers: list[WorkerHeartbeat] = []
        if fields:
            found = self.look()
            assert found.assignment is not None
            version = found.assignment.version
            workers.append(beat(found.topology_id, version=version, positions=POSITION, **fields))
        assert isinstance(self.ask(heartbeat("a", *workers, ports=self.ports), now), HeartbeatReply)
        self.nimbus.tick(now)

    def look(self) -> TopologySummary:
        found = self.ask(GetTopology("wc"))
        assert isinstance(found, TopologySummary), found
        return found


def changed(**components: ComponentPlan) -> Plan:
    """The word count with other components, or more of them."""
    plan = word_count()
    return msgspec.structs.replace(plan, components={**plan.components, **components})


def spout(name: str, tasks: int = 1) -> ComponentPlan:
    return ComponentPlan(name, "spout", {"default": StreamPlan(("line",))}, (), tasks, tasks, 64, level=2)


def test_the_new_spouts_go_on_where_the_old_ones_are_when_nothing_is_pending() -> None:
    scene = Scene()
    new = scene.submitted(changed(another=spout("another")), replace=True)
    found = scene.look()
    assert (found.topology_id, found.status) == (scene.old, TopologyStatus.REPLACING)
    assert found.assignment is not None
    assert found.assignment.status is TopologyStatus.KILLED  # its spouts pause
    scene.hear(1.0, paused=True, pending=1)
    assert scene.look().topology_id == scene.old
    scene.hear(2.0, paused=True)
    found = scene.look()
    assert (found.topology_id, found.status) == (new, TopologyStatus.ACTIVE)
    assert found.assignment is not None
    assert found.assignment.positions == {Plan.decode(found.plan).tasks["lines"][0]: b"line 17"}
    assert Plan.decode(found.plan).tasks["lines"] != range(LINES, LINES + 1)


def test_what_is_pending_for_too_long_is_read_again() -> None:
    scene = Scene()
    new = scene.submitted(word_count(), replace=True, wait_s=5.0)
    scene.hear(4.9, paused=True, pending=1)
    assert scene.look().topology_id == scene.old
    scene.hear(5.0, paused=True, pending=1)
    found = scene.look()
    assert found.topology_id == new
    assert found.assignment is not None
    assert found.assignment.positions == POSITION


@pytest.mark.parametrize(
    ("plan", "said"),
    [
        (word_count(bundle="0" * 64), "was not uploaded"),
        (word_count(workers=3), "wc cannot have 3 workers: 1 slot free or its own"),
        (changed(lines=spout("lines", 2)), "spout 'lines' had 1 task(s) and now has 2"),
        (changed(split=spout("lines")), "'split' is not a valid component name"),
        (word_count(python="2.7.1"), "wc cannot run on supervisor a"),
    ],
)
def test_the_old_one_goes_on_if_the_new_one_cannot_run(plan: Plan, said: str) -> None:
    scene = Scene()
    scene.ask(heartbeat("a", ports=scene.ports, python="3.11.2"))
    before = scene.look()
    assert said in scene.refused(plan)
    assert scene.look() == before


def test_it_survives_another_nimbus_and_is_accepted_once() -> None:
    scene = Scene()
    new = scene.submitted(word_count(), replace=True, token="one")
    scene.restart()
    assert scene.submitted(word_count(), replace=True, token="one") == new
    scene.hear(0.0, paused=True)
    scene.hear(1.0, paused=True)
    assert scene.look().topology_id == new
    assert scene.submitted(word_count(), replace=True, token="one") == new
    entries, damaged = read_entries(scene.store.read_all().values)
    assert (list(entries), damaged) == ([new], {})


def test_a_kill_ends_both() -> None:
    scene = Scene()
    scene.submitted(word_count(), replace=True)
    scene.ask(Kill("wc", 0.0))
    assert isinstance(scene.ask(GetTopology("wc")), Failure)


def test_a_newer_one_takes_the_place_of_one_that_still_waits() -> None:
    scene = Scene()
    first = scene.submitted(word_count(), replace=True)
    second = scene.submitted(word_count(), replace=True)
    scene.hear(1.0, paused=True)
    assert scene.look().topology_id == second != first


def test_positions_are_kept_while_the_disk_is_full_and_while_there_is_no_slot() -> None:
    scene = Scene()
    new = scene.submitted(word_count(), replace=True)
    scene.store.full = True
    scene.hear(1.0, paused=True)
    assert scene.look().topology_id == scene.old
    scene.store.full = False
    scene.ports = ()
    scene.hear(2.0)
    scene.hear(40.0)
    assert (scene.look().topology_id, scene.look().status) == (new, TopologyStatus.WAITING)
    scene.restart()
    scene.ports = (6700,)
    scene.hear(1.0)
    found = scene.look()
    assert found.assignment is not None
    assert found.assignment.positions == POSITION


def test_without_an_old_one_it_is_a_submit() -> None:
    scene = Scene()
    scene.ask(Kill("wc", 0.0))
    new = scene.submitted(word_count(), replace=True)
    assert (scene.look().topology_id, scene.look().status) == (new, TopologyStatus.ACTIVE)


def test_the_code_of_the_new_one_is_kept_while_it_waits() -> None:
    scene = Scene()
    code = b"a bundle"
    digest = hashlib.sha256(code).hexdigest()
    scene.ask(Upload(digest, 0, code, True))
    scene.submitted(word_count(bundle=digest), replace=True, wait_s=5000.0)
    for now in range(0, 3000, 20):
        scene.hear(float(now), paused=True, pending=1)
    assert scene.ask(Download(digest, 0, 100)) == Piece(code, len(code))


def raised(text: str, after_s: float) -> ErrorRecord:
    return ErrorRecord("split", 6, "a", 6700, WALL + after_s, text, cause=text.partition(":")[0], code="bug")


def test_a_standby_still_knows_which_errors_began_with_the_deploy() -> None:
    scene = Scene()
    scene.hear(1.0, pending=3, errors=(raised("ValueError: 'a' is no number", -9),))
    scene.restart()  # without the history of the last leader, as after a failover
    new = scene.submitted(word_count(), replace=True, wait_s=0.0)
    scene.hear(1.0)
    assert scene.look().topology_id == new
    scene.store.full = True
    scene.hear(2.0, pending=3, errors=(raised("KeyError: 'discount'", 2),))
    scene.store.full = False
    scene.hear(3.0, pending=3)

    scene.restart()
    texts = ["ValueError: 'b' is no number", "KeyError: 'discount'", "TypeError: an hour later"]
    errors = raised(texts[0], 5), raised(texts[1], 3600), raised(texts[2], 3601)
    scene.hear(1.0, pending=3, errors=errors)
    assert [(error.error, error.is_new) for error in scene.ask(GetErrors("wc")).errors] == [
        (texts[0], False),
        (texts[1], True),
        (texts[2], False),
    ]
    assert not any(b"discount" in value for value in scene.store.read_all().values.values())
