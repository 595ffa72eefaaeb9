"""Served functions over HTTP: statuses, tokens, connections, and the commands that serve them by themselves."""

import contextlib
import http.client
import json
import re
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import psutil
import pytest

from kit.chaos import wait
from kit.pages import Reader
from rainband import LocalCluster, NotReached
from rainband.client.monitoring.states import StateReader
from rainband.core.clock import SystemClock
from rainband.drpc import LocalDRPC
from rainband.messaging.keys import Keys
from rainband.messaging.rpc.calls import RpcClient
from rainband.packaging.userfile import load_topology
from rainband.records.states import Showing

JOB = """
from rainband.drpc import serve
from rainband.streams import StreamBuilder


def add(total, request):
    return total + request["cents"], total + request["cents"]


builder = StreamBuilder("cards")
cards = builder.source([{"card": 7, "cents": 100}]).key_by("card")
serves = [serve(add, name="try"), serve(add, name="spend", once="id")]
cards.map_with_state(add, 0, serves=serves, name="card", parallelism=3)
topology = builder.create_topology()
"""
REQUEST = {"card": 7, "cents": 1, "id": "a"}


def post(url, request, token="", method="POST"):
    parts = urlsplit(url)
    with contextlib.closing(http.client.HTTPConnection(parts.netloc)) as connection:
        headers = {"authorization": f"Bearer {token}"} if token else {}
        connection.request(method, parts.path, json.dumps(request), headers)
        response = connection.getresponse()
        return response.status, json.loads(response.read())


def test_each_call_gets_its_status_through_one_connection(tmp_path):
    (tmp_path / "served_cards.py").write_text(JOB)
    topology = load_topology(tmp_path / "served_cards.py", "topology", [])
    with LocalDRPC() as drpc, LocalCluster() as cluster:
        running = cluster.submit(topology, config={"topology.drpc.servers": [drpc.address]})
        running.wait_drained(60)
        read, change = f"{drpc.address}/drpc/try", f"{drpc.address}/drpc/spend"
        assert post(read, REQUEST) == (200, 101)
        wait(lambda: not [thread for thread in threading.enumerate() if thread.name == "drpc"])
        port = urlsplit(drpc.address).port
        assert len([one for one in psutil.Process().net_connections() if one.raddr and one.raddr.port == port]) == 1
        assert [post(change, REQUEST, token)[0] for token in ("", "wrong")] == [401, 401]
        assert [post(change, REQUEST, drpc.token) for _ in range(2)] == [(200, 101)] * 2
        assert post(read, REQUEST, method="GET")[0] == 400
        assert post(read, {**REQUEST, "card": "7"})[0] == 400
        assert post(read, {"card": 7})[0] == 500
        with ThreadPoolExecutor(4) as threads:
            large = {**REQUEST, "padding": "雨\n" * 100_000}
            assert list(threads.map(post, [read] * 4, [large] * 4)) == [(200, 102)] * 4
        cluster.kill_worker("card")
        assert post(change, {**REQUEST, "id": "b"}, drpc.token) == (200, 102)
        drpc.close()
        wait(lambda: "calls cannot reach" in running.statistics().components["card"].degraded)


def test_local_serves_after_its_input_has_ended(tmp_path):
    reader = Reader(tmp_path)
    (reader.folder / "cards.py").write_text(JOB)
    command = [sys.executable, "-m", "rainband", "local", "cards.py"]
    with subprocess.Popen(command, cwd=reader.folder, env=reader.environment, stderr=subprocess.PIPE, text=True) as run:
        try:
            lines = "".join([next(run.stderr) for _ in range(4)])
            read, change = re.findall(r"POST (\S+)", lines)
            wait(lambda: post(read, REQUEST) == (200, 101))
            assert post(change, REQUEST)[0] == 401
            assert post(change, REQUEST, re.search(r"Bearer (\S+)", lines)[1]) == (200, 101)
        finally:
            run.terminate()
            run.communicate()


def test_up_serves_and_submit_and_monitor_show_it(tmp_path):
    reader = Reader(tmp_path)
    (reader.folder / "cards.py").write_text(JOB)
    with reader.second_terminal("rainband up"):
        read, change = re.findall(r"POST (\S+)", reader.run("rainband submit cards.py").stdout)
        wait(lambda: post(read, REQUEST) == (200, 101))
        tokens = [reader.run(f"rainband token create --role {role}").stdout.strip() for role in ("read", "call")]
        assert [post(change, REQUEST, token)[0] for token in ("", *tokens)] == [401, 403, 200]
        monitor = "rainband monitor cards --timeout 0.5"
        wait(lambda: re.search(r"^spend +\S+ +1 +0 +0 +0 ", reader.run(monitor).stdout, re.M))


def test_a_state_query_does_not_wait_behind_another_thread():
    with contextlib.closing(RpcClient("127.0.0.1:1", keys=Keys.generate())) as client, ThreadPoolExecutor(1) as thread:
        reader = StateReader(client, SystemClock.now, time.sleep, "cards", "card", Showing(), timeout_s=0.05)
        with client._lock, pytest.raises(NotReached, match="another thread"):
            thread.submit(reader.of_keys, [[7]]).result(30)
        with pytest.raises(NotReached, match="no Nimbus is responding"):
            reader.of_keys([[7]])
        with client._lock, pytest.raises(NotReached, match="another thread"):
            thread.submit(reader.scan).result(30)
