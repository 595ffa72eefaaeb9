"""Without a free file descriptor nothing new is connected to, what is there goes on, and nobody is surprised."""

from __future__ import annotations

import contextlib
import threading

import pytest

from kit.descriptors import without_descriptors
from kit.keys import LOCAL_KEYS
from rainband.errors import Refused
from rainband.messaging.keys import Keys
from rainband.messaging.links.network import ZmqNetwork

NOBODY = "127.0.0.1:9"


def test_what_is_sent_to_somebody_new_is_not_taken() -> None:
    with (
        contextlib.closing(ZmqNetwork("127.0.0.1", 0, LOCAL_KEYS)) as one,
        contextlib.closing(ZmqNetwork("127.0.0.1", 0, LOCAL_KEYS)) as two,
    ):
        while not one.send(two.address, b"before"):
            one.wait(0.01)
        with without_descriptors():
            taken = one.send(NOBODY, b"x")
            again = one.send(two.address, b"meanwhile")
        assert (taken, again) == (False, True)
        found: list[bytes] = []
        while len(found) < 2:
            two.wait(0.1)
            found += two.receive()
        assert found == [b"before", b"meanwhile"]
        assert not one.send(NOBODY, b"x")
        assert NOBODY in one._out


@pytest.mark.parametrize("keys", [LOCAL_KEYS, Keys.generate()], ids=["local", "encrypted"])
def test_nobody_can_listen_and_nothing_of_the_try_stays(keys: Keys) -> None:
    threads = set(threading.enumerate())
    for _ in range(3):
        with without_descriptors(), pytest.raises(Refused) as refused:
            ZmqNetwork("127.0.0.1", 0, keys)
        assert "cannot listen on 127.0.0.1:0: Too many open files" in str(refused.value)
    assert set(threading.enumerate()) <= threads
    ZmqNetwork("127.0.0.1", 0, keys).close()
