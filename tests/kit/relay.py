"""An address on loopback that can move between servers, like a DNS name or a load balancer."""

import ctypes
import socket
import socketserver
import struct
import sys
import threading
from contextlib import suppress

import pytest

SO_ATTACH_FILTER = 26
DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))  # the BPF program "return 0"


class Relay(socketserver.ThreadingTCPServer):
    """Forwards each new connection to `target_port`."""

    daemon_threads = True
    request_queue_size = 64

    def __init__(self, target_port):
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.port = self.server_address[1]
        self.target_port = target_port
        self.connections = {}  # the socket to the server, by that to the client
        self.vanished = set()
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def reroute(self, url):
        """A URL of the target, changed to lead through the relay."""
        return url.replace(f":{self.target_port}", f":{self.port}")

    def finish_request(self, client, address):
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.target_port)) as server:
            self.connections[client] = server
            answers = threading.Thread(target=self._copy, args=[server, client], daemon=True)
            answers.start()
            self._copy(client, server)
            answers.join()
        self.connections.pop(client, None)

    def forward(self, data, target):
        target.sendall(data)

    def cut(self):
        for client in self.connections.copy():
            with suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)

    def vanish(self):
        """The open connections behave as if their host had lost power: no answer, no TCP ACK and no reset."""
        if sys.platform != "linux":
            pytest.skip("needs Linux's socket filters")
        connections = self.connections.copy()
        assert connections, "no connector is connected through the relay"
        self.vanished.update(connections)
        for client, server in connections.items():
            with suppress(OSError):  # it has just been closed
                client.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, ctypes.addressof(DROP_ALL)))
                server.shutdown(socket.SHUT_RDWR)

    def shutdown_request(self, client):
        if client not in self.vanished:
            super().shutdown_request(client)

    def __exit__(self, *error):
        self.shutdown()
        self.cut()
        self.server_close()
        for client in self.vanished:
            client.close()

    def _copy(self, source, target):
        with suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while (data := source.recv(1 << 16)) and target not in self.vanished:
                self.forward(data, target)
        if target not in self.vanished:
            with suppress(OSError):
                target.shutdown(socket.SHUT_RDWR)
