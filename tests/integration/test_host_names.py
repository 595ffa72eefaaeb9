"""Real sockets with host names, which a fake `getaddrinfo` resolves to loopback addresses."""

import os
import signal
import socket
import threading
from contextlib import ExitStack, closing, contextmanager

import pytest

from kit.chaos import wait
from kit.keys import LOCAL_KEYS
from rainband.errors import ClusterUnavailable
from rainband.messaging.keys import Keys
from rainband.messaging.links.network import ZmqNetwork
from rainband.messaging.rpc import calls as rpc
from rainband.messaging.rpc.calls import RpcClient, RpcServer
from rainband.messaging.zeromq import outgoing, resolver
from rainband.records.requests import Done, GetCluster


class NameServer:
    """Answers from `names`. A lookup of a name that starts with "slow" waits for `released`."""

    def __init__(self, getaddrinfo):
        self.names = {}
        self.is_down = False
        self.released = threading.Event()
        self.waiting = []
        self._getaddrinfo = getaddrinfo

    def getaddrinfo(self, host, port, *arguments, **options):
        if outgoing.is_ip_address(host):
            return self._getaddrinfo(host, port, *arguments, **options)
        assert threading.current_thread().name == "rainband-resolver"
        if host.startswith("slow"):
            self.waiting.append(host)
            self.released.wait()
        if self.is_down:
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        if host not in self.names:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [entry for ip in self.names[host] for entry in self._getaddrinfo(ip, port, *arguments, **options)]


def list_lookup_threads():
    return [thread for thread in threading.enumerate() if thread.name == "rainband-resolver"]


@pytest.fixture
def dns(monkeypatch):
    server = NameServer(socket.getaddrinfo)
    monkeypatch.setattr(socket, "getaddrinfo", server.getaddrinfo)
    monkeypatch.setattr(outgoing, "RETRY_S", 0.01)
    resolver._make_resolver.cache_clear()
    yield server
    server.released.set()
    wait(lambda: not list_lookup_threads())


@contextmanager
def serve(host="127.0.0.1", port=0):
    """A Nimbus that answers each request with its own IP address."""
    stopping = threading.Event()

    def answer():
        while not stopping.is_set():
            for peer, number, _ in server.poll(30):
                server.reply(peer, number, Done(host))

    with closing(RpcServer(host, port, LOCAL_KEYS)) as server:
        thread = threading.Thread(target=answer)
        thread.start()
        try:
            yield server.port
        finally:
            stopping.set()
            server.wake()
            thread.join()


def ask(client):
    """The IP address of the Nimbus that answers, or None."""
    try:
        return client.call(GetCluster(), 1.0).topology_id
    except ClusterUnavailable:
        return None


def test_a_lookup_that_hangs_delays_no_other_seed(dns):
    dns.names["nimbus"] = ["127.0.0.1"]
    with ExitStack() as stack:
        port = stack.enter_context(serve())
        with closing(RpcClient([f"slow:{port}", f"nimbus:{port}"], 30, keys=LOCAL_KEYS)) as client:
            assert client.call(GetCluster()) == Done("127.0.0.1")
            stack.close()
            wait(lambda: not client._list_connected(list(client.seeds)))
            with pytest.raises(ClusterUnavailable, match=r"no IP address was found for slow\."):
                client.call(GetCluster(), 0.05)
            with serve(port=port):
                assert client.call(GetCluster()) == Done("127.0.0.1")
    assert dns.waiting == ["slow"]


def test_a_first_lookup_may_outlast_the_timeout(dns, monkeypatch):
    monkeypatch.setattr(rpc, "REFUSED_S", 0.01)
    dns.names["slow"] = ["127.0.0.1"]
    with serve() as port, closing(RpcClient(f"slow:{port}", 0.1, keys=LOCAL_KEYS)) as client:
        threading.Timer(0.3, dns.released.set).start()
        assert client.call(GetCluster(), 30) == Done("127.0.0.1")


def test_dead_names_take_few_threads_and_none_from_the_others(dns, monkeypatch):
    monkeypatch.setattr(resolver, "SLOW_S", 0.0)
    dead = [f"slow-{number}:9" for number in range(40)]
    keys = Keys.generate()
    with (
        closing(ZmqNetwork("127.0.0.1", 0, keys)) as sender,
        closing(ZmqNetwork("127.0.0.1", 0, keys)) as receiver,
    ):

        def send_to_dead_names(lookups):
            assert not any(sender.send(address, b"lost") for address in dead)
            return len(dns.waiting) == lookups

        wait(lambda: send_to_dead_names(resolver.THREADS_MAX))
        assert len(list_lookup_threads()) == resolver.THREADS_MAX
        dns.released.set()
        wait(lambda: not list_lookup_threads())
        dns.released.clear()
        dns.waiting.clear()
        wait(lambda: send_to_dead_names(resolver.SLOW_THREADS_MAX))
        dns.names["worker"] = ["127.0.0.1"]
        wait(lambda: sender.send(f"worker:{receiver.port}", b"frame"))
        assert wait(receiver.receive) == [b"frame"]


@pytest.mark.skipif(os.uname().sysname != "Linux", reason="only Linux has all of 127.0.0.0/8")
def test_a_client_follows_a_name_that_moves(dns, monkeypatch):
    dns.names["nimbus"] = ["127.0.0.3", "127.0.0.1"]
    with ExitStack() as first:
        port = first.enter_context(serve())
        with serve("127.0.0.2", port), closing(RpcClient(f"nimbus:{port}", 30, keys=LOCAL_KEYS)) as client:
            assert client.call(GetCluster()) == Done("127.0.0.1")
            first.close()
            dns.names["nimbus"] = ["127.0.0.2"]
            assert wait(lambda: ask(client)) == "127.0.0.2"
            with serve(port=port):  # the old address still answers, as when two containers have swapped theirs
                monkeypatch.setattr(outgoing, "REFRESH_S", 0.01)
                dns.names["nimbus"] = ["127.0.0.1"]
                wait(lambda: ask(client) == "127.0.0.1")


@pytest.mark.skipif(os.uname().sysname != "Linux", reason="only Linux has all of 127.0.0.0/8")
def test_a_call_waits_for_the_slow_lookup_of_a_name_that_has_moved(dns, monkeypatch):
    dns.names["slow"] = ["127.0.0.1"]
    dns.released.set()
    with ExitStack() as first:
        port = first.enter_context(serve())
        with serve("127.0.0.2", port), closing(RpcClient(f"slow:{port}", 30, keys=LOCAL_KEYS)) as client:
            assert client.call(GetCluster()) == Done("127.0.0.1")
            wait(lambda: not list_lookup_threads())
            dns.released.clear()
            dns.names["slow"] = ["127.0.0.2"]
            first.close()
            wait(lambda: not client._list_connected(list(client.seeds)))
            monkeypatch.setattr(rpc, "REFUSED_S", 0.01)
            threading.Timer(0.3, dns.released.set).start()
            assert client.call(GetCluster()) == Done("127.0.0.2")


def test_a_restarted_nimbus_is_reached_while_the_name_servers_are_down(dns):
    dns.names["nimbus"] = ["127.0.0.1"]
    with ExitStack() as first:
        port = first.enter_context(serve())
        with closing(RpcClient(f"nimbus:{port}", 30, keys=LOCAL_KEYS)) as client:
            client.call(GetCluster())
            dns.is_down = True
            first.close()
            assert ask(client) is None
            with serve(port=port):
                assert wait(lambda: ask(client)) == "127.0.0.1"


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
@pytest.mark.parametrize("host", ["127.0.0.1", "nimbus"])
def test_a_client_works_in_a_forked_child_and_in_its_parent(dns, host):
    dns.names["nimbus"] = ["127.0.0.1"]
    with serve() as port, closing(RpcClient(f"{host}:{port}", 30, keys=LOCAL_KEYS)) as client:
        client.call(GetCluster())
        holder = threading.Thread(target=client.events, args=(0.2,))  # the fork copies the lock while it is held
        holder.start()
        if (pid := os.fork()) == 0:
            try:
                signal.signal(signal.SIGALRM, signal.SIG_DFL)
                signal.alarm(30)
                client.call(GetCluster())
                client.close()
                os._exit(0)
            finally:
                os._exit(1)
        holder.join()
        assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0
        assert client.call(GetCluster()) == Done("127.0.0.1")
