"""Which steps share a bolt: a retry must not reorder state, and reservations apply to one bolt."""

from types import SimpleNamespace

import pytest

from kit.refusals import skip_refusals
from rainband import Bolt, InvalidConfig, LocalCluster, Sink, State, StatefulBolt
from rainband.core.config.resources import ASKED
from rainband.nimbus.autoscaling.sizing import task_limits
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder, run_stream
from rainband.streams.graph.steps import Shape, Step
from rainband.streams.graph.traits import Output, Traits
from rainband.windows import Last, Tumbling
from rainband.worker.letters.fitting import input_for

STATUSES = ["created", "paid", "shipped"]
EVENTS = [{"id": number, "order": 7, "status": status} for number, status in enumerate(STATUSES)]
WORLD = SimpleNamespace()


@pytest.fixture
def events():
    vars(WORLD).update(errors=[], seen=[])
    return StreamBuilder("orders").source(EVENTS)


def checked(event):
    if WORLD.errors:
        raise WORLD.errors.pop()
    return getattr(event, "left", event)


def track(_, event):
    return event["status"], event["status"]


def tracked(stream):
    return stream.key_by("order").map_with_state(track)


class Table(Sink):
    def __init__(self, *key):
        self.key = key

    def needs_replaced_rows(self):
        return False

    def write(self, tups, batch):
        pass


class Tracking(StatefulBolt):
    last = State(None)

    def execute(self, tup):
        self.last = tup[0]


def bolts_of(stream):
    return stream.builder.create_topology().components


KEYED = {
    "first": lambda events: events.key_by("id").first(),
    "map_with_state": lambda events: events.key_by("id").map_with_state(lambda _, event: (1, event)),
    "latest_join": lambda events: events.key_by("id").latest_join(events.builder.source(EVENTS).key_by("id")),
    "enrich": lambda events: events.enrich(dict.fromkeys, on="id"),
}


@pytest.mark.parametrize("keyed", KEYED)
def test_a_retry_after_a_keyed_step_keeps_the_order_of_another_key(events, keyed):
    WORLD.errors = [ConnectionError("reset")]
    assert list(run_stream(tracked(KEYED[keyed](events).map(checked)))) == STATUSES


@pytest.mark.parametrize(
    ("follows", "splits"),
    [
        (lambda rows: rows.key_by("order").sum("id"), True),
        (lambda rows: rows.key_by("order").window(Last(2), lateness_s=0).collect(), True),
        (lambda rows: tracked(rows.key_by("id").first(name="again")), True),
        (lambda rows: tracked(rows.branch(bool)[1]), True),
        (lambda rows: rows.to("own", Tracking(), fields=["order"], key=["order"]), True),
        (lambda rows: rows.builder.set_bolt("own", Tracking()).global_grouping(rows.component()[0]), True),
        (lambda rows: rows.key_by("order", "id").map_with_state(track), True),
        (lambda rows: rows.key_by("order").count(), False),
        (lambda rows: rows.key_by("order").sum("id").write(Table("key")), False),
        (lambda rows: rows.key_by("order").window(Tumbling(5), lateness_s=0).sum("id"), False),
        (lambda rows: rows.write(Table("order")), False),
        (lambda rows: rows.print(), False),
    ],
)
def test_only_order_dependent_state_with_another_key_starts_a_bolt(events, follows, splits):
    follows(events.key_by("id").first().map(checked))
    assert (checked not in bolts_of(events)["first"].program.functions) == splits


@pytest.mark.parametrize(("between", "splits"), [(lambda rows: rows, False), (lambda rows: rows.map(dict), True)])
def test_a_key_stays_the_same_while_no_function_makes_new_elements(events, between, splits):
    again = events.key_by("id").first().filter(checked).key_by("id").first(name="again")
    between(again).key_by("order", "id").map_with_state(track)
    assert (checked not in bolts_of(events)["first"].program.functions) == splits


def test_both_sides_of_a_branch_run_after_a_split(events):
    others, initial = events.key_by("id").first().branch("id")
    tracked(others.map(checked)).map(remember)
    initial.map(lambda event: remember(event["status"]))
    with LocalCluster(virtual_clock=True, raise_errors=True) as cluster:
        cluster.submit(events.builder.create_topology()).wait_drained(10)
    assert sorted(WORLD.seen) == STATUSES


def test_other_bolts_keep_their_names_and_retry_options_carry_over(events):
    tracked(events.key_by("id").first(max_retries=9, waits_out=(OSError,)).map(checked))
    events.map(checked).print()
    bolts = bolts_of(events)
    assert list(bolts["checked"].program.inlets) == [("source", "default")]
    assert (bolts["checked-2"].max_retries, bolts["checked-2"].waits_out) == (9, (OSError,))


def test_the_function_sees_each_version_of_a_state_that_is_changed_in_place(events):
    def gather(seen, event):
        seen.append(event)
        return seen, seen

    sizes = events.key_by("order").map_with_state(gather, start=[]).map(len)
    assert list(run_stream(sizes.key_by(bool).map_with_state(lambda _, size: (1, size)), burst=9)) == [1, 2, 3]


class Opaque:
    def __init__(self, left):
        self.left = left


def test_an_element_that_cannot_be_sent_is_still_processed_with_a_notice(events):
    opaque = events.key_by("id").map_with_state(lambda _, event: (1, Opaque(event) if event["id"] else event))
    tracked(opaque.map(checked)).map(lambda status: WORLD.seen.append(status))
    with LocalCluster(virtual_clock=True, raise_errors=True) as cluster:
        running = cluster.submit(events.builder.create_topology())
        running.wait_drained(10)
        assert ["Opaque" in record.error for record in running.errors()] == [True]
    assert WORLD.seen == STATUSES


def test_the_result_of_a_window_need_not_be_serializable_either(events):
    newest = events.key_by("id").window(Last(1, every=1)).last(Opaque)
    assert list(run_stream(tracked(newest.map(lambda window: window.value.left)))) == STATUSES


class Letters(Bolt):
    def execute(self, tup):
        WORLD.seen.append(tup["reason"])


def test_readers_of_the_keyed_steps_dead_letters_get_those_of_the_function(events):
    WORLD.errors = [KeyError("status")]
    builder = events.builder
    tracked(events.key_by("id").first(max_retries=0).map(checked))
    builder.set_bolt("by-class", Letters()).shuffle_grouping("first", stream="dead_letters")
    builder.stream("first", stream="dead_letters").to("by-step", Letters())
    builder.stream("first", stream="dead_letters").map(lambda letter: WORLD.seen.append(letter["reason"]))
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(builder.create_topology()).wait_drained(10)
    assert WORLD.seen == ["KeyError: 'status'"] * 3


def remember(element):
    WORLD.seen.append(element)


def tracking_job(**options):
    rows = StreamBuilder("orders").source(EVENTS).key_by("id").first(**options)
    tracked(rows.map(checked)).map(remember)
    return rows.builder.create_topology()


def fail_deploy_and_replay(old, new):
    WORLD.errors = [KeyError("status")]
    with LocalCluster(virtual_clock=True) as cluster:
        statistics = cluster.submit(old).wait_drained(10)
        running = cluster.submit(new, replace=True)
        assert running.replay_dead_letters().replayed == 1
        running.wait_drained(10)
    return [name for name, component in statistics.components.items() if component.dead_letters]


def test_a_dead_letter_of_the_fused_bolt_replays_after_the_split(events):
    events.key_by("id").first(max_retries=0).map(checked).map(lambda event: remember(event["status"]))
    assert fail_deploy_and_replay(events.builder.create_topology(), tracking_job()) == ["first"]
    assert sorted(WORLD.seen) == STATUSES


def test_a_dead_letter_of_the_function_replays_with_more_tasks(events, monkeypatch):
    skip_refusals(monkeypatch)
    assert fail_deploy_and_replay(tracking_job(max_retries=0), tracking_job(parallelism=2)) == ["checked"]
    assert sorted(WORLD.seen) == STATUSES


def test_a_dead_letter_of_a_join_replays_on_its_side_after_a_rename(events):
    builder = events.builder
    right = builder.source(EVENTS).map(dict, name="renamed").key_by("id")
    events.key_by("id").latest_join(right, name="join")
    letter = SimpleNamespace(source="original", stream="right", fields=("key", "value"))
    source, _ = input_for(letter, builder.create_topology().plan, "join")
    assert (source.component, source.stream) == ("renamed", "right")


def test_each_of_several_tasks_keeps_its_order(events, monkeypatch):
    skip_refusals(monkeypatch)

    class Tagged:
        def prepare(self, context):
            self.task = context.task_index

        def __call__(self, event):
            return {"order": self.task, "status": (self.task, checked(event)["id"])}

    WORLD.errors = [ConnectionError("reset")]
    rows = StreamBuilder("orders").source([{"id": number} for number in range(12)])
    seen = list(run_stream(tracked(rows.key_by("id").first(parallelism=2).map(Tagged()))))
    assert len(seen) == 12
    assert {task for task, _ in seen} == {0, 1}
    assert sorted(seen, key=lambda status: status[0]) == sorted(seen)


def test_autoscaling_does_not_spread_the_function_over_more_tasks():
    plan = tracking_job().plan
    assert task_limits(plan, plan.components["checked"]) == (1, 1)


@pytest.mark.parametrize("keyed", KEYED)
def test_a_function_that_changes_the_value_of_the_key_keeps_the_order(events, keyed):
    WORLD.errors = [ConnectionError("reset")]
    merged = KEYED[keyed](events).map(lambda event: checked(event) | {"id": 0})
    assert list(run_stream(merged.key_by("id").map_with_state(track))) == STATUSES


def test_a_step_reserves_resources_for_its_own_bolt(events):
    labels = events.map(dict).map(checked, cpu=2, resources={"gpu": 1}).map(str, parallelism=4)
    labels.key_by(len).count(memory_mb=100).write(Table(), name="store", cpu=0.5)
    planned = events.builder.create_topology().plan.components
    assert {name: asked for name, one in planned.items() if (asked := one.config.get(ASKED))} == {
        "checked": {"cpu": 2, "gpu": 1},
        "count": {"memory_mb": 100},
        "store": {"cpu": 0.5},
    }
    assert planned["checked"].tasks == 1
    with pytest.raises(InvalidConfig, match="cpu of bolt 'repr'"):
        bolts_of(events.map(repr, cpu="2"))


@pytest.mark.parametrize("source", [[1], IterableSpout([[1]], outputs=["n"])])
def test_a_source_reserves_resources(source):
    builder = StreamBuilder("decoding")
    builder.source(source, name="frames", cpu=2, resources={"gpu": 0.5}).map(str)
    assert builder.create_topology().plan.components["frames"].config[ASKED] == {"cpu": 2, "gpu": 0.5}


def test_a_step_must_declare_its_traits():
    with pytest.raises(TypeError, match="traits"):
        Step("new_step", (), Shape())
    with pytest.raises(TypeError, match="order"):
        Traits(output=Output.ELEMENTS)


@pytest.mark.parametrize(
    ("between", "is_split"),
    [
        (lambda rows: rows, False),
        (lambda rows: rows.merge(rows), True),
        (lambda rows: rows.key_by("key").window(Last(2)).first(), False),
    ],
)
def test_the_steps_between_two_states_decide_whether_a_function_gets_its_own_bolt(between, is_split):
    builder = StreamBuilder("job")
    counts = builder.source(["rain"]).key_by(str).count().filter(bool)
    between(counts).key_by("key").map_with_state(divmod)
    assert ("bool" in builder.create_topology().plan.components) == is_split
