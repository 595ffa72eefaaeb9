"""A user's own `LeasedQueue`, in memory."""

import time

import pytest

from kit.connectors import until
from kit.queue_jobs import Record, recorded, recording
from rainband import LocalCluster
from rainband.sources import LeasedQueue, LeasedSpout, Message


class Memory(LeasedQueue):
    """Delivers each body once, all in one group. `delete` returns `result`."""

    def __init__(self, bodies, result=None):
        self.unread = [Message(str(number), body, number, group="a") for number, body in enumerate(bodies)]
        self.result = result

    def receive(self, limit, lease_s, wait_s):
        messages, self.unread = self.unread[:limit], self.unread[limit:]
        if not messages:
            time.sleep(0.05)
        return messages

    def extend(self, receipts, lease_s):
        pass

    def delete(self, receipts):
        return self.result


@pytest.fixture
def submit(tmp_path):
    with LocalCluster() as cluster:
        bolt = Record(tmp_path / "ids")
        yield lambda queue: cluster.submit(recording(LeasedSpout(queue, outputs=["id"]), bolt, has_state=False))


def test_a_run_of_bad_messages_in_one_group_ends(submit, tmp_path):
    running = submit(Memory([b"{bad"] * 15 + [b'{"id": 1}', b'{"id": 2}']))
    until(lambda: recorded(tmp_path / "ids") == [1, 2], running.errors)
    until(lambda: running.statistics().dead_letters == 15, running.errors)


def test_a_delete_that_returns_a_count_shows_in_health(submit):
    running = submit(Memory([b'{"id": 1}'], result=1))
    until(lambda: "delete returned a value of type int" in str(running.statistics().health.findings), running.errors)


def test_a_decoded_body_is_reported(submit):
    running = submit(Memory([{"id": 1}]))
    until(lambda: "whose bodies are bytes" in str(running.errors()), running.errors)
