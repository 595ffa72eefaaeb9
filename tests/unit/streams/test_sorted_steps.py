"""`first` and `map_with_state` take their elements in order of event time if they are given `lateness_s`."""

from datetime import timedelta

import pytest

from kit.refusals import refusals_of
from rainband import InvalidTopology, Tumbling, drive_topology
from rainband.sinks import PrintSink
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder, run_stream


def remember(times, row):
    return (*times, row["at"]), {"times": (*times, row["at"])}


def read(builder, name="alarms", times=()):
    rows = [["fire", time] for time in times]
    return builder.source(IterableSpout(rows, outputs=["kind", "at"], event_time="at"), name=name)


def create_topology(function=remember, **options):
    builder = StreamBuilder("alarms")
    read(builder).key_by("kind").map_with_state(function, (), name="history", **options).write(PrintSink())
    return builder.create_topology()


def test_first_keeps_the_same_rows_of_two_backlogs_as_of_one_sorted_source():
    builder = StreamBuilder("alarms")
    alarms = read(builder, "north", range(0, 1000, 80)).merge(read(builder, "south", range(40, 1000, 80)))
    kept = run_stream(alarms.key_by("kind").first(ttl_s=100, lateness_s=timedelta(0)))
    assert [row["at"] for row in kept] == list(range(0, 1000, 120))


def test_a_window_behind_a_sorted_step_gets_every_result():
    builder = StreamBuilder("alarms")
    results = read(builder, times=[30, 10, 70, 50, 130]).key_by("kind").map_with_state(remember, (), lateness_s=30)
    counts = run_stream(results.window(Tumbling(60), lateness_s=0).count())
    assert [counted.value for counted in counts] == [3, 1, 1]


@pytest.mark.parametrize("options", [{}, {"in_place": True}])
def test_waiting_elements_survive_a_crash_and_one_beyond_the_lateness_is_late(options):
    with drive_topology(create_topology(lateness_s=10, **options)) as job:
        job.send("alarms", ["fire", 105], ["fire", 100])
        assert job.written() == []
        job.kill_worker("history")
        job.send("alarms", ["fire", 120], ["fire", 109])
        assert [row["times"] for row in job.written()] == [(100,), (100, 105)]
        assert len(job.emitted("history", "late")) == 1


def test_a_deploy_adds_and_removes_the_sorting_and_keeps_state_and_waiting_elements():
    with drive_topology(create_topology()) as job:
        job.send("alarms", ["fire", 1])
        job.deploy(create_topology(lateness_s=10))
        job.send("alarms", ["fire", 105], ["fire", 100])
        job.deploy(create_topology())
        job.send("alarms", ["fire", 2])
        assert job.written()[-1]["times"] == (1, 100, 105, 2)


def test_a_dead_letter_can_be_replayed_out_of_order():
    def refuse_first(times, row):
        if row["at"] == 100:
            raise ValueError("bad row")
        return remember(times, row)

    with drive_topology(create_topology(refuse_first, lateness_s=0, max_retries=0), raise_errors=False) as job:
        job.send("alarms", ["fire", 100], ["fire", 200])
        job.deploy(create_topology(lateness_s=0))
        job.replay_dead_letters(out_of_order=True)
        assert job.written()[-1]["times"] == (200, 100)


@pytest.mark.parametrize(
    "add_step",
    [lambda rows, **options: rows.first(**options), lambda rows, **options: rows.map_with_state(remember, **options)],
)
def test_only_an_unsorted_step_is_refused_behind_tasks_that_reorder_rows(add_step):
    def refusals_with(**options):
        builder = StreamBuilder("alarms", {"topology.workers": 2})
        add_step(read(builder).map(lambda row: row, parallelism=2).key_by("kind"), **options)
        return refusals_of(builder.create_topology())

    assert len(refusals_with()) == 1
    assert refusals_with(lateness_s=5) == []


@pytest.mark.parametrize(
    "add_step",
    [
        lambda rows, **options: rows.first(ttl_s=60, **options),
        lambda rows, **options: rows.map_with_state(remember, (), **options),
    ],
)
def test_several_sources_with_event_times_need_a_choice_of_order(add_step):
    def refusals_with(event_time="at", **options):
        builder = StreamBuilder("visits")
        web, app = [builder.source([{"user": 1, "at": 1}], event_time=event_time, name=name) for name in ("web", "app")]
        add_step(web.merge(app).key_by("user"), **options)
        return refusals_of(builder.create_topology())

    (problem,) = refusals_with()
    assert "reads 'app' and 'web'" in problem
    assert refusals_with(lateness_s=0) == refusals_with(ordered=False) == refusals_with(event_time=None) == []


def test_an_async_function_and_a_bad_lateness_are_refused():
    async def remember_later(times, row):
        return remember(times, row)

    with pytest.raises(InvalidTopology, match=r"is async, so its elements cannot be sorted.*Leave out lateness_s"):
        create_topology(remember_later, lateness_s=5)
    with pytest.raises(InvalidTopology, match="lateness_s is -1"):
        create_topology(lateness_s=-1)
