"""Without `in_order`, a tuple waits for the earlier timers of its key, and for nothing else."""

from random import Random
from types import SimpleNamespace

import pytest

from kit.bench import Bench
from rainband import Spout, State, StatefulBolt, TopologyBuilder, complete_topology, drive_topology
from rainband.sources import IterableSpout

WORLD = SimpleNamespace(failures=set())
ON_DISK = {"topology.state.memory.mb": 16}


class Watchdog(StatefulBolt):
    """Each beat has a timer of its own name."""

    outputs = {"default": ("device", "since"), "beats": ("device", "at")}
    lateness_s = 10
    last = State(None)

    def execute(self, beat):
        if beat.time in WORLD.failures:
            WORLD.failures.remove(beat.time)
            raise OSError("try again")
        self.cancel_timer(f"after {self.last}")
        self.last = beat.time
        self.set_timer(beat.time + 60, f"after {self.last}")
        self.emit([*self.key, beat.time], stream="beats")

    def on_timer(self, at, name):
        self.emit([*self.key, at - 60])


class BlockingWatchdog(Watchdog):
    blocking = True


class PatientWatchdog(Watchdog):
    lateness_s = 600


def make_beats(count=300):
    dice = Random(1)
    return [(dice.randrange(8), 7.0 * number) for number in range(count)]


def list_silences(beats):
    silences = []
    for device, at in beats:
        if not any(other == device and at < later <= at + 60 for other, later in beats):
            silences.append((device, at))
    return sorted(silences)


def build(bolt, *sources, config=None):
    builder = TopologyBuilder("beats", config)
    inputs = builder.set_bolt("watchdog", bolt, 2)
    for number, beats in enumerate(sources):
        builder.set_spout(f"beats-{number}", IterableSpout(beats, outputs=["device", "at"], event_time="at"))
        inputs.fields_grouping(f"beats-{number}", ["device"])
    return builder.create_topology()


@pytest.mark.parametrize("kind", [Watchdog, pytest.param(BlockingWatchdog, marks=pytest.mark.slow)])
@pytest.mark.parametrize("config", [{}, ON_DISK], ids=["memory", "disk"])
def test_a_backlog_with_retries_misses_no_silence(kind, config):
    beats = make_beats()
    WORLD.failures = {at for _, at in beats[::37]}
    completed = complete_topology(build(kind(), beats, config=config), raise_errors=False)
    assert sorted(completed.emitted("watchdog")) == list_silences(beats)


def test_sources_that_overtake_each_other_miss_none():
    beats = make_beats()
    completed = complete_topology(build(Watchdog(), beats[::2], beats[1::2]))
    assert sorted(completed.emitted("watchdog")) == list_silences(beats)


@pytest.mark.parametrize("config", [{}, ON_DISK], ids=["memory", "disk"])
def test_a_tuple_waits_for_a_timer_from_before_a_deploy_and_other_keys_do_not(config):
    topology = build(PatientWatchdog(), [], config=config)
    with drive_topology(topology) as job:
        job.send("beats-0", ["pump", 0], ["valve", 50])
        job.deploy(topology)
        job.send("beats-0", ["pump", 100], ["valve", 100])
        assert job.emitted("watchdog", "beats")[-1:] == [("valve", 100)]
        assert ("pump", 100) not in job.emitted("watchdog", "beats")
        job.deploy(topology)
        job.advance_watermark("beats-0", 730)
        assert job.emitted("watchdog") == [("pump", 0)]
        assert job.emitted("watchdog", "beats")[-1:] == [("pump", 100)]


def test_a_tuple_behind_the_watermark_is_not_late_but_gives_a_notice_if_it_has_missed_a_timer():
    with drive_topology(build(Watchdog(), [])) as job:
        job.send("beats-0", ["pump", 500], ["valve", 0])
        assert job.emitted("watchdog", "beats") == [("pump", 500), ("valve", 0)]
        assert not job.errors()
        job.send("beats-0", ["valve", 30])
        (notice,) = job.errors()
        assert "after a later timer had fired" in notice.error


def test_a_busy_key_catches_up_once_its_timer_has_fired():
    times = [0, *range(100, 2000, 50)]
    with drive_topology(build(PatientWatchdog(), [])) as job:
        job.send("beats-0", *[["pump", at] for at in times])
        assert job.emitted("watchdog") == [("pump", 0)]
        assert job.emitted("watchdog", "beats") == [("pump", at) for at in times]


class FewBeats(Spout):
    outputs = ("device", "at")
    event_time = "at"

    def open(self, context):
        self.beats = [("valve", -55), ("pump", 0), ("pump", 100)]

    def next_tuple(self):
        if self.beats:
            self.emit(self.beats.pop(0), message_id=None)


def test_a_tuple_stays_behind_its_timer_if_the_watermark_moves_twice_before_the_task_runs():
    builder = TopologyBuilder("beats")
    builder.set_spout("beats", FewBeats())
    builder.set_bolt("watchdog", PatientWatchdog()).fields_grouping("beats", ["device"])
    bench = Bench(builder.create_topology(), 1)
    (worker,) = bench.alive.values()
    (watchdog,) = worker.wiring.local_bolts.values()
    time = watchdog.runner.processor.time
    bench.run(lambda: bool(time.ordered))
    for watermark in 10.0, 120.0:  # the first passes only the valve's timer, and starts a review
        time.advance(watermark, 100.0)
    bench.run(lambda: not time.ordered)
    assert bench.total("watchdog", "emitted") == 5  # three beats, and the silence of each device
    assert bench.total("watchdog", "executed") == 3


def test_a_tuple_of_a_trickle_waits_no_longer_than_the_timer_before_it():
    with drive_topology(build(PatientWatchdog(), [])) as job:
        for at in 0, 100, 110, 120, 665:
            job.send("beats-0", ["pump", at])
        assert job.emitted("watchdog", "beats") == [("pump", at) for at in (0, 100, 110, 120)]
