"""Nimbus learns of a replay no later than the client that asked for it."""

from kit.bench import Bench
from kit.careless import Feed, Plain, Rows
from rainband import TopologyBuilder
from rainband.records.letters import ReplayLetters
from rainband.worker.shell import WorkerShell


def test_a_worker_reports_that_it_has_work_again_before_it_answers_a_replay():
    Feed.reset(1000)
    builder = TopologyBuilder("job")
    builder.set_spout("rows", Rows([[1, "ann", "v1", 1.0]]))
    builder.set_bolt("work", Plain([1])).shuffle_grouping("rows")
    bench = Bench(builder.create_topology(), 1)
    bench.run_drained(rounds=200_000)
    (worker,) = bench.alive.values()
    heartbeats = []
    shell = WorkerShell(lambda assignment, survivors: worker, lambda now: heartbeats.append(worker.heartbeat(now)), 1.0)
    shell.begin(worker.assignment)

    answer = shell.obey(ReplayLetters("question", "replay"), bench.clock.now())

    assert answer.done.replayed == 1
    assert [heartbeat.drained for heartbeat in heartbeats] == [False]
    assert sum(count.letters_replayed for count in heartbeats[0].tasks) == 1
