"""An HTTP proxy on loopback that records, delays and refuses the requests to an object store."""

import json
import threading
import time
from contextlib import closing
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from random import Random
from urllib.parse import unquote

HOP_HEADERS = ("connection", "expect", "transfer-encoding")
CODES = {403: "AccessDenied", 404: "NoSuchKey", 503: "SlowDown"}


class FlakyProxy(ThreadingHTTPServer):
    """`refuse(request)` returns a status or 0, and `add_headers(request)` more headers for the response."""

    request_queue_size = 128

    def __init__(self, port):
        super().__init__(("127.0.0.1", 0), Handler)
        self.target_port = port
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.reset()
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def reset(self):
        self.requests = []
        self.refused = []
        self.refuse = lambda request: 0
        self.add_headers = lambda request: {}

    def fail_at_random(self, seed, share):
        random = Random(seed)

        def refuse(request):
            time.sleep(0.03 * random.random())
            return random.choice([403, 403, 403, 503]) if random.random() < share else 0

        self.refuse = refuse

    def handle_error(self, request, address):
        """Killed workers hang up."""

    def close(self):
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        size = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(size)
        if len(body) < size:
            return
        request = f"{self.command} {unquote(self.path)}"
        self.server.requests.append(request)
        if status := self.server.refuse(request):
            self.server.refused.append(request)
            headers, content = self.build_refusal(status)
        else:
            status, headers, content = self.forward(body)
        if self.command != "HEAD":
            headers["content-length"] = len(content)
        self.send_response_only(status)
        for name, value in (headers | self.server.add_headers(request) | {"connection": "close"}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else content)

    do_HEAD = do_PUT = do_POST = do_PATCH = do_DELETE = do_GET

    def forward(self, body):
        with closing(HTTPConnection("127.0.0.1", self.server.target_port)) as connection:
            connection.request(self.command, self.path, body or None, drop_hop_headers(self.headers))
            response = connection.getresponse()
            return response.status, drop_hop_headers(response.headers), response.read()

    def build_refusal(self, status):
        code = CODES[status]
        if "/storage/v1" in self.path:
            return {}, json.dumps({"error": {"code": status, "message": code}}).encode()
        content = f"<Error><Code>{code}</Code><Message>{code}</Message></Error>"
        return {"content-type": "application/xml"}, content.encode()


def drop_hop_headers(headers):
    return {name.lower(): value for name, value in headers.items() if name.lower() not in HOP_HEADERS}
