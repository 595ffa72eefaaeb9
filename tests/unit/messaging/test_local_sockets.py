"""With a local key, frames go through Unix sockets that only the cluster's user can reach."""

import shutil
import socket
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
import zmq

from rainband.errors import NotAllowed
from rainband.messaging.keys import Keys
from rainband.messaging.links.network import ZmqNetwork
from rainband.messaging.zeromq import local_sockets
from rainband.messaging.zeromq.local_sockets import LocalSockets

TRIES = 10_000
MACOS_PATH_BYTES = 103


@pytest.fixture
def keys(monkeypatch):
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        monkeypatch.setattr(local_sockets, "PARENT", Path(folder))
        yield Keys.generate(is_local=True)


@pytest.fixture
def start(keys):
    with ExitStack() as stack:
        yield lambda port=0: stack.enter_context(closing(ZmqNetwork("127.0.0.1", port, keys)))


@pytest.fixture
def context():
    context = zmq.Context()
    yield context
    context.destroy(linger=0)


def send(sender, address, frame):
    for _ in range(TRIES):
        if sender.send(address, frame):
            return
        sender.close_unused({address})
        sender.wait(0.01)
    pytest.fail("the frame is not taken")


def receive(network):
    for _ in range(TRIES):
        if frames := network.receive():
            return frames
        network.wait(0.01)
    pytest.fail("no frame arrives")


def test_a_listener_on_the_port_of_a_dead_peer_is_never_contacted(start):
    sender, dead, living = start(), start(), start()
    send(sender, dead.address, b"row")
    dead.close()
    with socket.create_server(("127.0.0.1", dead.port)) as listener:
        listener.setblocking(False)
        for _ in range(3):
            sender.send(dead.address, b"row")
            sender.close_unused({dead.address, living.address})
            send(sender, living.address, b"row")
            assert receive(living) == [b"row"]
        assert sender._out[dead.address].last_endpoint.startswith(b"ipc://")
        with pytest.raises(BlockingIOError):
            listener.accept()


def test_a_successor_replaces_the_socket_of_a_killed_process(keys, start):
    sender, first = start(), start()
    first.close()
    with socket.socket(socket.AF_UNIX) as stale:
        stale.bind(str(LocalSockets(keys).find_path(first.address)))
    second = start(first.port)
    send(sender, second.address, b"row")
    assert receive(second) == [b"row"]


def test_the_folder_is_private_and_is_left_empty(keys, start):
    start().close()
    folder = LocalSockets(keys).folder
    assert (folder.stat().st_mode & 0o777, list(folder.iterdir())) == (0o700, [])


def test_paths_are_short_and_differ_by_key_and_address():
    keys = [Keys.generate(is_local=True) for _ in range(2)]
    addresses = ["127.0.0.1:6700", "127.0.0.2:6700", f"{'../' * 100}:6700"]
    paths = {LocalSockets(each).find_path(address) for each in keys for address in addresses}
    assert len(paths) == 6
    assert all(len(bytes(path)) <= MACOS_PATH_BYTES and ".." not in path.parts for path in paths)


@pytest.mark.parametrize("kind", ["open", "link"])
def test_a_folder_that_is_not_private_is_refused(keys, start, kind):
    folder = LocalSockets(keys).folder
    if kind == "link":
        folder.symlink_to(folder.parent)
    else:
        folder.mkdir()
        folder.chmod(0o777)
    with pytest.raises(NotAllowed, match="is not a private folder"):
        start()


def test_a_deleted_socket_is_made_again(keys, start):
    sender, receiver = start(), start()
    shutil.rmtree(LocalSockets(keys).folder)
    receiver.close_unused(set())
    send(sender, receiver.address, b"row")
    assert receive(receiver) == [b"row"]


def test_the_port_refuses_a_sender_without_the_key(start, context):
    network = start()
    with context.socket(zmq.PUSH) as stranger, stranger.get_monitor_socket(zmq.EVENT_DISCONNECTED) as monitor:
        stranger.connect(f"tcp://{network.address}")
        stranger.send(b"row")
        assert monitor.poll(100_000)
        stranger.close(linger=0)
    assert network.receive() == []
