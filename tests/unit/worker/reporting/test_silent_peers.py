"""A worker says of a peer that does not answer, once, and that it does again; frames that never arrive are an error."""

from __future__ import annotations

from kit.bench import Bench, placing
from kit.parts import ReliableNumbers, Sink
from rainband.messaging.links.memory_network import Fate
from rainband.runtime.host.messages import PeerLoading
from rainband.topology.builder import TopologyBuilder
from rainband.worker.reporting.diagnostics import (
    ASKED_S,
    UNREACHABLE_S,
    MalformedFrames,
    SilentPeers,
    WorkerDiagnostics,
)
from rainband.worker.shell import WorkerShell
from rainband.worker.worker import Worker

FIRST, SECOND = "127.0.0.1:6700", "127.0.0.1:6701"


def apart(fate: Fate) -> tuple[Bench, Worker]:
    """3,000 numbers from the first worker, which is returned, to a sink in the second."""
    builder = TopologyBuilder("apart")
    builder.set_spout("numbers", ReliableNumbers(3000))
    builder.set_bolt("sink", Sink()).shuffle_grouping("numbers")
    topology = builder.create_topology()
    bench = Bench(topology, 2, place=placing(topology, {"sink": 1}), fate=fate)
    return bench, bench.alive[bench.slots[0]]


def later(bench: Bench) -> float:
    """A round after a twentieth of a second; the time then."""
    bench.clock.advance(0.05)
    bench.round()
    return bench.clock.now()


def told(watch: WorkerDiagnostics, worker: Worker) -> list[tuple[str, str]]:
    """Component and error of each link whose frames do not arrive."""
    found = watch.undelivered(worker.wiring.tasks.values(), worker.links, worker.run_queue.now)
    return [(worker.plan.component_of[task], str(error)) for task, error in found]


def test_a_peer_that_does_not_answer_is_named_once_and_so_is_its_return() -> None:
    cut = [False]
    bench, worker = apart(lambda source, target, frame: () if cut[0] else (0.001,))
    silences = SilentPeers(5.0)

    def look(now: float) -> list[str]:
        return silences.check(worker.links.by_address, now)

    bench.run(lambda: bench.total("sink", "executed") > 0)
    cut[0] = True
    for _ in range(50):
        bench.round()
    assert look(100.0) == []
    assert look(104.0) == []
    (line,) = look(105.5)
    assert line.startswith("the worker at 127.0.0.1:6701 has not responded for 6 s: ")
    assert look(110.0) == []
    cut[0] = False
    bench.run(lambda: bench.total("numbers", "acked") == 3000)
    assert look(120.0) == ["the worker at 127.0.0.1:6701 is responding again after 20 s"]
    assert look(130.0) == []


def test_a_frame_that_never_arrives_is_an_error_that_names_both_workers() -> None:
    size_max = [200]
    bench, worker = apart(lambda source, target, frame: (0.001,) if len(frame) <= size_max[0] else ())
    found: list[tuple[str, str]] = []
    watch, began = WorkerDiagnostics(30.0), bench.clock.now()
    while not found:
        assert later(bench) < began + 2 * ASKED_S
        found = told(watch, worker)
    assert bench.clock.now() >= began + ASKED_S
    ((component, text),) = found
    assert component == "numbers"
    assert text.startswith(f"the worker at {SECOND} asked the one at {FIRST} ")
    assert "for the same frame of " in text
    assert told(watch, worker) == []
    size_max[0] = 1 << 20
    bench.run(lambda: bench.total("numbers", "acked") == 3000)
    assert told(watch, worker) == []
    assert worker.links.by_address[SECOND].sender.asked == 0


def test_a_peer_that_stands_still_is_no_error_and_one_that_cannot_be_reached_is() -> None:
    bench, worker = apart(lambda source, target, frame: (0.001,))
    bench.run(lambda: bench.total("sink", "executed") > 0)
    watch, second = WorkerDiagnostics(30.0), bench.slots[1]
    still = bench.alive.pop(second)
    for _ in range(2_000):
        later(bench)
        assert told(watch, worker) == []
    bench.alive[second] = still
    bench.run(lambda: bench.total("numbers", "acked") == 3000)
    assert told(watch, worker) == []
    bench.kill(second)
    worker.links.link(SECOND).look_for_peer()
    began = bench.clock.now()
    while not (found := told(watch, worker)):
        later(bench)
    assert UNREACHABLE_S <= bench.clock.now() - began <= UNREACHABLE_S + 5.0
    assert found[0][1].startswith(f"the worker at {FIRST} has not reached the one at {SECOND} for 60 s")
    after_slow_load = WorkerDiagnostics(30.0)
    after_slow_load.loaded_at = worker.run_queue.now - 1.0
    assert told(after_slow_load, worker) == []


def test_frames_that_could_not_be_read_are_told_now_and_then() -> None:
    complaints = MalformedFrames(60.0)
    assert complaints.check(0, "", 0.0) == []
    version = "frame version 2 is not 1. Use the same version of rainband on both sides"
    assert complaints.check(1, version, 1.0) == [f"received 1 malformed frame, most recently: {version}"]
    assert complaints.check(900, "not a rainband frame", 59.0) == []
    told = ["received 899 malformed frames, most recently: not a rainband frame"]
    assert complaints.check(900, "not a rainband frame", 61.0) == told
    assert complaints.check(900, "not a rainband frame", 200.0) == []


def test_rows_do_not_time_out_while_a_peer_is_loading():
    bench, worker = apart(lambda source, target, frame: ())
    shell = WorkerShell(lambda assignment, survivors: worker, lambda now: None, 1.0)
    shell.begin(worker.assignment)
    for is_loading in (True, False):
        for _ in range(200):
            bench.clock.advance(0.2)
            if is_loading:
                shell.obey(PeerLoading(), bench.clock.now())
            bench.round()
        assert (bench.total("numbers", "failed") == 0) == is_loading
