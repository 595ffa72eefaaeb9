"""Answers the probes of an orchestrator over HTTP, with a status and nothing else."""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Callable, Iterator, Mapping
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

from rainband.messaging.zeromq.sockets import cannot_listen


@contextlib.contextmanager
def serve_checks(host: str, port: int, checks: Mapping[str, Callable[[], bool]]) -> Iterator[None]:
    """Serve the `checks`, by path, inside this block. Raises Refused if the port cannot be used."""

    class Handler(BaseHTTPRequestHandler):
        timeout = 5

        def do_GET(self) -> None:
            if self.path in checks:
                self.send_response_only(HTTPStatus.OK if checks[self.path]() else HTTPStatus.SERVICE_UNAVAILABLE)
            else:
                self.send_response_only(HTTPStatus.NOT_FOUND)
            self.end_headers()

    class Server(ThreadingTCPServer):
        address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        allow_reuse_address = daemon_threads = True

    try:
        server = Server((host, port), Handler)
    except OSError as error:
        raise cannot_listen(host, port, error.errno or 0) from None
    with server:
        threading.Thread(target=server.serve_forever, name="health", daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
