"""What the tests of Cassandra and ClickHouse share."""

import json
from contextlib import contextmanager
from copy import deepcopy

from kit.connectors import QUICK, WAIT_S, piped, until
from rainband import Batch, FailTuple, LocalCluster, TopologyBuilder, TopologyContext, Tuple
from rainband.sinks import PrintSink
from rainband.sources import FileSpout, IterableSpout

DELETE = {"op": "delete"}


@contextmanager
def task(component, is_first_start=False):
    """A prepared copy of a sink or a table. Its `said` has the texts that it has reported."""
    plan, own = piped("shop", IterableSpout([], outputs=["id"]), PrintSink()).plan, deepcopy(component)
    own.said = []
    context = TopologyContext(plan, plan.tasks["sink"].start, report_error=lambda error: own.said.append(str(error)))
    context.is_first_start = is_first_start
    own.prepare(context)
    try:
        yield own
    finally:
        own.cleanup()


def write(sink, batch, fields, rows, previous=""):
    """Writes as the engine does. Returns why rows were refused, by their place. `fields` may be given for each row."""
    shapes = [fields] * len(rows) if isinstance(fields, str) else fields
    names = {shape: shape.split("\t" if "\t" in shape else " ") for shape in set(shapes)}
    tups = [Tuple.of(row, names[shape]) for shape, row in zip(shapes, rows, strict=True)]
    batch = Batch(batch)
    batch.previous = previous
    try:
        sink.write(tups, batch)
    except FailTuple as error:
        if rest := [tup for tup in tups if tup not in error.reasons]:
            sink.write(rest, batch)
        return {at: error.reasons[tup] for at, tup in enumerate(tups) if tup in error.reasons}
    return {}


def check_losses(sink, make_anew):
    """A restored database and a new table are each reported once. The table ends with the ids 3 and 4."""
    with task(sink) as own:
        for batch, previous in [("a-1", ""), ("a-3", "a-1"), ("a-3", "a-1"), ("b-4", "a-3")]:
            write(own, batch, "id", [(1,)], previous)
        assert own.said == []
        write(own, "b-9", "id", [(2,)], "b-7")  # as after a restore to b-4
        assert len(own.said) == 1
        make_anew()
        write(own, "b-10", "id", [(3,)], "b-9")
        write(own, "b-11", "id", [(4,)], "b-10")
    assert ["restored or replaced" in text for text in own.said] == [True, True]


def run_to_end(builder):
    with LocalCluster() as cluster:
        cluster.submit(builder.create_topology(), config=QUICK).wait_drained(WAIT_S)


def survive_all(server, folder, sinks, has_all):
    """Sends changes (id, n, op) while workers and the server are killed, and through deploys that move the keys.

    `n` falls, so that a tie between two writes would show. `has_all(changes)` looks at the tables.
    """
    path, sent = folder / "changes.jsonl", []

    def topology(tasks):
        builder = TopologyBuilder("changes", config={**QUICK, "topology.workers": 2})
        builder.set_spout("rows", FileSpout(path, outputs=["id", "n", "op"], follow=True))
        for number, sink in enumerate(sinks):
            builder.set_bolt(f"sink{number}", sink, tasks).fields_grouping("rows", ["id"])
        return builder.create_topology()

    def send(*more):
        places = range(len(sent), len(sent) + 300)
        sent.extend(rows := [(at % 41, -at, "set" if at % 7 else "delete") for at in places])
        with path.open("a") as file:
            file.writelines([json.dumps({"id": key, "n": n, "op": op}) + "\n" for key, n, op in [*more, *rows]])

    def wait():
        until(lambda: has_all(sent), running.errors)

    def restart():
        server.kill()
        send()
        until(lambda: "127.0.0.1" in str(running.statistics().health.findings), running.errors)
        server.start()

    with LocalCluster(processes=True, supervisors=1, slots=4) as cluster:
        send((99, 1.5, "set"))  # no later row replaces it, so each sink has to write it
        running = cluster.submit(topology(3))
        wait()
        for disturb in (
            lambda: cluster.kill_worker("sink0"),
            lambda: cluster.submit(topology(2), replace=True),
            restart,
            lambda: cluster.kill_worker("rows"),
        ):
            send()
            until(lambda: running.statistics().emitted, running.errors)
            disturb()
            send()
            wait()
        letters = running.dead_letters().letters
        assert [letter.values["n"] for letter in letters] == [1.5] * len(sinks), letters
        assert "s3cr" not in str(running.errors())
        assert "restored or replaced" not in str(running.errors())


def latest(changes):
    last = {key: (n, op) for key, n, op in changes}
    return sorted([(key, n) for key, (n, op) in last.items() if op != "delete"])
