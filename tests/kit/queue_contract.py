"""What every leased queue and its sink must do. A test class inherits it, and has a fixture `service`."""

import json
import os
import pickle
import signal
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from kit.connectors import QUICK, WAIT_S, until
from kit.queue_jobs import Record, deduplicating, recorded, recording
from kit.queues import SECRETS, ids_in, numbered
from kit.reading import keeping, kept
from rainband import LocalCluster
from rainband.formats import Json, Lines
from rainband.sql import Query
from rainband.streams import StreamBuilder
from rainband.testing import check_source

both_kinds = pytest.mark.parametrize("has_state", [False, True], ids=["stateless", "stateful"])


@dataclass
class Item:
    id: int


def collect(service, name, is_complete, explain=str):
    """Take messages from a queue until their bodies are complete."""
    bodies = []
    until(lambda: bodies.extend(service.take(name)) or is_complete(bodies), lambda: (len(bodies), explain()))
    return bodies


def wait_until_deleted(running):
    def held_by_task():
        return running.statistics().components["rows"].gauges.get("in_flight")

    until(lambda: (held := held_by_task()) and not any(held.values()), lambda: (held_by_task(), running.errors()))


def write_rows(cluster, rows, sink):
    builder = StreamBuilder("writing", QUICK)
    builder.source(rows).write(sink)
    running = cluster.submit(builder.create_topology())
    running.wait_drained(timeout_s=WAIT_S)
    return running


class QueueContract:
    @pytest.fixture
    def local(self):
        with LocalCluster(secrets=SECRETS) as cluster:
            yield cluster

    def test_the_contract_of_a_source(self, service):
        name = service.create()
        service.send(name, [*numbered(0, 15), "{bad", *numbered(15, 30)])

        def add_row():
            service.send(name, numbered(1000, 1001))
            return (1000,)

        rows = [(number,) for number in range(30)]
        check_source(service.spout(name, of=Item), rows, bad=1, secrets=SECRETS, add_row=add_row)

    @both_kinds
    @pytest.mark.timeout(2 * WAIT_S)  # so that a wait fails first, and names the missing messages
    def test_kills_a_deploy_and_a_server_restart_lose_nothing(self, service, has_state, tmp_path):
        source, target, path = service.create(), service.create(), tmp_path / "ids"
        spout = service.spout(source, metadata=["message_id"], lease_s=3, in_flight=20)
        sent, written = [], []

        def make_topology(tasks):
            if has_state:
                return deduplicating(spout, service.sink(target), tasks)
            return recording(spout, Record(path, pause_s=0.003), has_state=False, tasks=tasks)

        def send_more():
            service.send(source, numbered(len(sent), len(sent) + 60))
            sent.extend(range(len(sent), len(sent) + 60))

        def has_all():
            written.extend(ids_in(service.take(target)) if has_state else recorded(path))
            return set(written) == set(sent)

        def explain():
            return sorted(set(sent) - set(written)), running.errors(), running.dead_letters().letters

        with LocalCluster(processes=True, supervisors=1, slots=1, secrets=SECRETS) as cluster:
            running = cluster.submit(make_topology(2))
            for disturb in cluster.kill_worker, lambda: cluster.submit(make_topology(3), replace=True), service.restart:
                send_more()
                until(has_all, explain)
                if disturb != service.restart or service.keeps_messages:
                    send_more()
                disturb()
            send_more()
            until(has_all, explain)
            wait_until_deleted(running)
            if has_state:
                assert sorted([row[0] for row in kept(running)]) == sent

    @both_kinds
    def test_kill_on_a_backlog_loses_nothing(self, service, local, has_state, tmp_path):
        name, path = service.create(), tmp_path / "ids"
        service.send(name, numbered(0, 200))
        running = local.submit(recording(service.spout(name), Record(path, pause_s=0.05), has_state))
        until(lambda: len(recorded(path)) >= 10, running.errors)
        running.kill(wait_s=0)
        assert len(recorded(path)) < 200
        # The lease is longer than the wait, so the messages must have been released.
        collect(service, name, lambda bodies: {*ids_in(bodies), *recorded(path)} == set(range(200)))

    def test_ctrl_c_on_a_backlog_loses_nothing(self, service, tmp_path):
        name, path = service.create(), tmp_path / "ids"
        service.send(name, numbered(0, 200))
        (tmp_path / "spout").write_bytes(pickle.dumps(service.spout(name, lease_s=5)))
        (tmp_path / "job.py").write_text(JOB)
        (tmp_path / "secrets").mkdir(0o700)
        (tmp_path / "secrets/aws").touch(0o600)
        (tmp_path / "secrets/aws").write_text(SECRETS["aws"])
        argv = [sys.executable, "-m", "rainband", "local", "job.py", "--secrets", "secrets"]
        paths = [str(Path(__file__).parents[1]), *filter(None, [os.environ.get("PYTHONPATH")])]
        environment = {**os.environ, "PYTHONPATH": os.pathsep.join(paths)}
        with subprocess.Popen(argv, cwd=tmp_path, env=environment, stdout=subprocess.DEVNULL) as process:
            try:
                until(lambda: len(recorded(path)) >= 10 or process.poll() is not None)
                process.send_signal(signal.SIGINT)
                process.wait(WAIT_S)
            finally:
                process.kill()
        assert 10 <= len(recorded(path)) < 200
        collect(service, name, lambda bodies: {*ids_in(bodies), *recorded(path)} == set(range(200)))

    def test_a_bolt_that_outlasts_the_lease_repeats_nothing(self, service, local, tmp_path):
        name, path = service.create(), tmp_path / "ids"
        service.send(name, numbered(0, 20))
        spout = service.spout(name, lease_s=3)
        running = local.submit(recording(spout, Record(path, pauses_s={0: 5}), has_state=False))
        until(lambda: len(recorded(path)) >= 20, running.errors)
        wait_until_deleted(running)
        assert sorted(recorded(path)) == list(range(20))
        assert not running.statistics().components["rows"].counters.get("redelivered")
        assert service.take(name) == []

    def test_a_row_that_is_being_retried_holds_no_others(self, service, local, tmp_path):
        name, path = service.create(), tmp_path / "ids"
        service.send(name, numbered(0, 1))
        spout = service.spout(name, in_flight=20)
        spout.retry_delay_s = spout.retry_delay_max_s = 1000
        running = local.submit(recording(spout, Record(path, failures={0: 1}), has_state=False))
        until(lambda: running.statistics().failed, running.errors)
        service.send(name, numbered(1, 100))
        until(lambda: sorted(recorded(path)) == list(range(1, 100)), lambda: recorded(path))

    def test_a_run_of_bad_messages_beyond_in_flight_ends(self, service, local):
        name = service.create()
        service.send(name, [f"{{bad {number}" for number in range(130)])
        running = local.submit(keeping(service.spout(name, in_flight=20)))
        until(lambda: running.statistics().dead_letters, running.errors)
        service.send(name, numbered(0, 1))
        until(lambda: kept(running) == [(0,)], running.errors)
        until(lambda: running.statistics().dead_letters >= 100, running.errors)

    def test_items_and_metadata(self, service, local):
        name = service.create()
        service.send(name, [json.dumps({"items": items}) for items in ([{"id": 1}, 7, {"id": 2}], [], [{"id": 3}])])
        spout = service.spout(name, of=Item, format=Json(each="items"), metadata=["message_id", "timestamp"])
        running = local.submit(keeping(spout))
        until(lambda: len(kept(running)) == 3 and running.statistics().dead_letters == 1, running.errors)
        first, second, third = sorted(kept(running))
        assert first[1] == second[1] != third[1]
        assert first[2] > 1e9
        wait_until_deleted(running)

    def test_text_that_looks_like_base64_stays_as_it_is(self, service, local):
        """celery/kombu#1092"""
        name, lines = service.create(), ["dGVh", '{"id": "cGFy"}', "tea ☕\\n: é"]
        write_rows(local, [{"line": line} for line in lines], service.sink(name, format=Lines()))
        running = local.submit(keeping(service.spout(name, outputs=["line"], format=Lines())))
        until(lambda: sorted(kept(running)) == sorted(zip(lines)), lambda: kept(running))

    @both_kinds
    def test_groups_keep_their_order_although_rows_fail(self, service, local, has_state, tmp_path):
        name, path = service.create(ordered=True), tmp_path / "ids"
        for group in range(2):
            service.send(name, numbered(100 * group, 100 * group + 15), group=f"group-{group}")
        spout = service.spout(name)
        spout.retry_delay_s = 0.05
        running = local.submit(recording(spout, Record(path, failures={2: 1, 103: 2}), has_state))
        until(lambda: len(recorded(path)) >= 30, lambda: (recorded(path), running.errors()))
        assert sorted(recorded(path), key=lambda number: number // 100) == [*range(15), *range(100, 115)]

    def test_a_sink_keeps_the_order_of_each_key(self, service, local):
        name = service.create(ordered=True)
        rows = [{"id": number, "shop": ["a", "é ☕", ""][number % 3]} for number in range(45)]
        write_rows(local, rows, service.sink(name, **({"key": ["shop"]} if service.takes_key else {})))
        numbers = ids_in(collect(service, name, lambda bodies: len(bodies) >= 45))
        assert sorted(numbers, key=lambda number: number % 3) == sorted(range(45), key=lambda number: number % 3)

    def test_a_sink_dead_letters_only_the_refused_row(self, service, local):
        """Together, the good rows exceed the limit of a request, as in apache/beam#19772."""
        if not service.too_large:
            pytest.skip("this server accepts any size")
        name, large = service.create(), "é" * (service.too_large // 8)
        lines = ["first", "x" * service.too_large, *[f"{number}{large}" for number in range(6)], "last"]
        running = write_rows(local, [{"line": line} for line in lines], service.sink(name, format=Lines()))
        assert running.statistics().dead_letters == 1
        del lines[1]
        assert sorted(collect(service, name, lambda bodies: len(bodies) >= len(lines))) == sorted(lines)

    def test_sql_copies_a_queue(self, service, local):
        source, target = service.create(), service.create()
        service.send(source, [*numbered(0, 25), "{bad"])

        def spell(options):
            pairs = {"connector": service.connector, **options}.items()
            return ", ".join([f"{name} = '{value}'" for name, value in pairs])

        query = Query(f"""
            CREATE TABLE a (id INT, message_id TEXT)
            WITH ({spell(service.source_options(source))}, metadata = ['message_id'], in_flight = 10);
            CREATE TABLE b WITH ({spell(service.sink_options(target))});
            INSERT INTO b SELECT id FROM a WHERE message_id <> ''""")
        topology = query.topology()
        assert topology.plan.components["a"].config["topology.spout.ack"] == "processed"
        running = local.submit(topology, config=QUICK)
        bodies = collect(service, target, lambda bodies: len(bodies) >= 25, running.errors)
        assert sorted(ids_in(bodies)) == list(range(25))
        until(lambda: running.statistics().dead_letters == 1, running.errors)


JOB = """
import pickle
from pathlib import Path

from kit.queue_jobs import Record, recording

topology = recording(pickle.loads(Path("spout").read_bytes()), Record(Path("ids").resolve(), pause_s=0.05), True)
"""
