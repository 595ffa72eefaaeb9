"""Nimbus keeps a load check and spare workers for exactly as long as their deploy or rebalance lasts."""

import pytest
from msgspec.structs import replace

from kit.clusters import WALL, beat, heartbeat, word_count
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.records.deploys import CheckLoad, LoadResult
from rainband.records.heartbeats import ErrorRecord, SpareReport
from rainband.records.requests import Failure, GetCluster, GetErrors, GetShutdowns, GetTopology, Kill, Rebalance, Submit
from rainband.records.spares import NO_SPARE, SPARES, AbandonDeploy, StartSpares


class Scene:
    def __init__(self, spares="planned", has_state=False):
        plan = word_count()
        count = replace(plan.components["count"], stateful=has_state)
        plan = replace(plan, config={**plan.config, SPARES: spares}, components={**plan.components, "count": count})
        self.plan = plan.encode()
        self.now = 0.0
        self.nimbus = NimbusCore(MemoryStore(), MemoryBlobs(), {}, 0.0, require_bundle=False)
        self.hear()
        self.old_id = self.ask(Submit("wc", self.plan)).topology_id

    def ask(self, request):
        answer = self.nimbus.handle(request, self.now, WALL)
        assert not isinstance(answer, Failure), answer
        return answer

    def hear(self, *workers, after_s=0.0, results=None, **fields):
        self.now += after_s
        self.nimbus.tick(self.now)
        return self.ask(heartbeat("a", *workers, load_results=results or {}, **fields))

    def check(self, token="t", stays=True, **measured):
        self.ask(CheckLoad(token, self.plan, begins_deploy=True, stays=stays))
        return self.hear(results={token: LoadResult(**measured)})

    def has_spares(self, token="t"):
        return self.ask(StartSpares("wc", token)).done

    def submit(self, wait_s=0.0):
        return self.ask(Submit("wc", self.plan, replace=True, wait_s=wait_s)).topology_id


@pytest.fixture
def scene():
    """A deploy whose spares have just been ordered."""
    scene = Scene()
    assert not scene.check(memory_bytes=7).spare_orders
    assert not scene.has_spares()
    return scene


def test_a_deploy_waits_while_spares_load(scene):
    (order,) = scene.hear().spare_orders
    assert (order.plan, order.memory_bytes, order.topology_id) == (scene.plan, 7, "")
    for _ in range(3):
        (order,) = scene.hear(after_s=8, spares={"t": SpareReport(is_loading=True)}).spare_orders
        assert not order.plan
        assert not scene.has_spares()
    scene.hear(spares={"t": SpareReport(ready=1)})
    assert scene.has_spares()
    assert scene.ask(GetCluster()).supervisors[0].spares == 1


def test_a_supervisor_that_ignores_the_order_is_not_awaited(scene):
    scene.hear(after_s=6)
    assert scene.has_spares()


def test_spares_outlast_a_backlog_and_wait_for_the_new_workers(scene):
    new_id = scene.submit(wait_s=300)
    for _ in range(29):
        assert scene.hear(beat(scene.old_id, pending=9), after_s=10).spare_orders[0].topology_id == ""
    assert scene.hear(after_s=11).spare_orders[0].topology_id == new_id
    assert scene.hear(after_s=15).spare_orders
    assert not scene.hear(beat(new_id)).spare_orders


@pytest.mark.parametrize(
    "order",
    [
        AbandonDeploy("t"),
        Kill("wc", 30.0),
        Kill("wc", 0.0),
        Submit("wc", word_count().encode(), replace=True, wait_s=0),
    ],
    ids=["abandoned", "being killed", "killed", "other code"],
)
def test_spares_end_with_their_deploy(scene, order):
    scene.ask(order)
    assert not scene.hear().spare_orders
    assert scene.has_spares()


def test_the_later_of_two_deploys_gets_the_spares(scene):
    scene.check("later")
    for token in ("later", "t"):
        scene.has_spares(token)
    assert [order.token for order in scene.hear().spare_orders] == ["later"]


def test_a_second_deploy_leaves_the_spares_of_a_handover_alone(scene):
    scene.submit(wait_s=300)
    scene.ask(CheckLoad("later", scene.plan, begins_deploy=True))
    assert [order.token for order in scene.hear(beat(scene.old_id, pending=9)).spare_orders] == ["t"]


def test_a_notice_reaches_the_new_version(scene):
    notice = ErrorRecord("__system", 0, "host", 6700, WALL, "it died", count=0, code=NO_SPARE)
    scene.submit()
    scene.hear(spares={"t": SpareReport(notice=notice)})
    assert [error.error for error in scene.ask(GetShutdowns("wc")).slow_starts] == ["it died"]


@pytest.mark.parametrize(("has_state", "stays", "kept"), [(True, True, ("t",)), (True, False, ()), (False, True, ())])
def test_a_check_stays_for_state_until_its_client_is_gone(has_state, stays, kept):
    scene = Scene("never", has_state)
    assert scene.check(stays=stays).staying_checks == kept
    assert not scene.hear(after_s=11).staying_checks


@pytest.mark.parametrize(("spares", "import_s", "count"), [("never", 3.1, 1), ("never", 2.9, 0), ("planned", 9.0, 0)])
def test_slow_imports_name_the_setting(spares, import_s, count):
    scene = Scene(spares)
    scene.check(import_s=import_s)
    scene.submit()
    scene.hear()
    assert [SPARES in advice.error for advice in scene.ask(GetShutdowns("wc")).slow_starts] == [True] * count
    assert not scene.ask(GetErrors("wc")).errors


def test_a_rebalance_pauses_only_when_its_spares_are_ready():
    scene = Scene()
    scene.hear(beat(scene.old_id, rss_bytes=5))
    scene.ask(Rebalance("wc", 30.0, 2))
    (order,) = scene.hear().spare_orders
    assert (order.topology_id, order.memory_bytes, len(order.future.slots())) == (scene.old_id, 5, 2)
    for report, status in ((SpareReport(is_loading=True), "ACTIVE"), (SpareReport(ready=1), "REBALANCING")):
        for _ in range(2):
            scene.hear(after_s=1, spares={order.token: report})
        assert scene.ask(GetTopology("wc")).assignment.status == status


def test_spares_end_if_the_new_workers_never_start(scene):
    scene.submit()
    assert [bool(scene.hear(after_s=after_s).spare_orders) for after_s in [0] + [10] * 12] == [True] * 12 + [False]


def test_another_deploy_neither_waits_for_these_spares_nor_ends_them(scene):
    assert scene.has_spares("other")
    scene.ask(AbandonDeploy("other"))
    assert not scene.has_spares()


def test_a_supervisor_that_has_lost_the_order_gets_the_plan_until_the_wait_ends(scene):
    scene.hear(spares={"t": SpareReport(is_loading=True)})
    assert scene.hear(after_s=6).spare_orders[0].plan
    assert scene.has_spares()
    assert not scene.hear().spare_orders[0].plan


def test_a_rebalance_orders_no_spares_unless_the_topology_asks_for_them():
    scene = Scene("never")
    scene.ask(Rebalance("wc", 30.0, 2))
    assert not scene.hear().spare_orders


def test_a_repeated_check_keeps_its_deploy_and_its_spares(scene):
    for _ in range(3):
        assert scene.hear(after_s=8).spare_orders
        scene.check()


def test_a_wait_that_has_ended_does_not_begin_again(scene):
    scene.hear(after_s=6)
    assert scene.has_spares()
    scene.hear(spares={"t": SpareReport(is_loading=True)})
    assert scene.has_spares()


def test_the_spares_of_a_supervisor_that_has_left_are_not_awaited(scene):
    scene.hear(spares={"t": SpareReport(is_loading=True)}, stopping=True)
    assert scene.has_spares()


def test_other_supervisors_keep_no_processes():
    scene = Scene(has_state=True)
    scene.check()
    assert not scene.has_spares()
    reply = scene.ask(heartbeat("b", load_results={}))
    assert (reply.staying_checks, reply.spare_orders) == ((), ())


def test_a_supervisor_hears_at_once_that_spares_begin_and_end():
    scene = Scene()
    scene.check()
    for request in StartSpares("wc", "t"), AbandonDeploy("t"):
        assert scene.nimbus.tick(0.0) == []
        scene.ask(request)
        assert scene.nimbus.tick(0.0) == ["a"]
