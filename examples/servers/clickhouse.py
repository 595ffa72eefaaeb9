"""ClickHouse's engine from the library chdb, in a process of its own that answers the requests of clickhouse-connect.

Debian's server is from 2018, and conda-forge has none. So the engine is real, but HTTP is this file's.
"""

from __future__ import annotations

import base64
import io
import re
import ssl
import sys
import tempfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib.util import find_spec
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from servers import Unavailable
from servers.daemon import PASSWORD, Daemon

OF_HTTP = re.compile(
    r"query(_id)?|database|session_\w+|param_.+|wait_end_of_query|client_protocol_version|.*http.*|(de)?compress"
)
INSERT = re.compile(rb"(INSERT INTO .*?)\s+FORMAT Native\n", re.DOTALL)


class ClickHouse(Daemon):
    """It has the database `shop`. While it runs, `client` is a client of clickhouse-connect in that database.

    The file `password` in its directory replaces the usual password.
    """

    def __init__(self) -> None:
        if find_spec("chdb") is None:
            raise Unavailable("there is no chdb: install tests/stores/requirements.txt")
        super().__init__("clickhouse", sys.executable)
        self.url, self.tls_url = f"{self.url}/shop", f"{self.tls_url}/shop"
        self.argv += ["-m", "servers.clickhouse", str(self.port), str(self.tls_port), self.cert, self.key]
        self.environment["PYTHONPATH"] = str(Path(__file__).parent.parent)
        self.client: Any = None

    def start(self) -> None:
        import clickhouse_connect

        super().start()
        login: Any = {"username": "rainband", "password": PASSWORD, "database": "shop", "tz_mode": "aware"}
        self.client = clickhouse_connect.get_client(host="127.0.0.1", port=self.port, compress=False, **login)


class Requests(BaseHTTPRequestHandler):
    """Each connection is a session of the engine. The settings in a URL hold for one request, as on a server."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        import chdb

        with chdb.connect("data") as self.engine:
            super().handle()

    def do_POST(self) -> None:
        options, body = dict(parse_qsl(urlsplit(self.path).query, keep_blank_values=True)), self.body()
        settings = {name: value for name, value in options.items() if not OF_HTTP.fullmatch(name)}
        try:
            password = Path("password").read_text() if Path("password").exists() else PASSWORD
            if self.headers["Authorization"] != "Basic " + base64.b64encode(f"rainband:{password}".encode()).decode():
                raise RuntimeError("Code: 516. DB::Exception: Authentication failed. (AUTHENTICATION_FAILED)")
            self.engine.query("USE {name:Identifier}", params={"name": options.get("database", "default")})
            for name, value in settings.items():
                self.engine.query(f"SET {name} = {{value:String}}", params={"value": value})
            self.answer(200, self.run(options, body))
        except RuntimeError as error:
            self.answer(500, str(error).encode(), re.findall(r"Code: (\d+)", str(error))[0])
        finally:
            if settings:
                self.engine.query("SET " + ", ".join([f"{name} = DEFAULT" for name in settings]))

    def body(self) -> bytes:
        import lz4.frame

        if "Content-Length" in self.headers:
            data = self.rfile.read(int(self.headers["Content-Length"]))
        else:
            chunks = []
            while size := int(self.rfile.readline(), 16):
                chunks.append(self.rfile.read(size + 2)[:-2])
            self.rfile.readline()
            data = b"".join(chunks)
        if self.headers["Content-Encoding"] == "lz4":
            return bytes(lz4.frame.open(io.BytesIO(data)).read())
        return data

    def run(self, options: dict[str, str], body: bytes) -> bytes:
        query = b"\n".join(filter(None, [options.get("query", "").encode(), body]))
        if insert := INSERT.match(query):
            with tempfile.NamedTemporaryFile(dir=".") as file:
                file.write(query[insert.end() :])
                file.flush()
                self.engine.query(f"{insert[1].decode()} FROM INFILE '{file.name}' FORMAT Native")
            return b""
        named = re.search(rb"\sFORMAT (\w+)$", query)
        parameters = {name[6:]: value for name, value in options.items() if name.startswith("param_")}
        return bytes(self.engine.query(query.decode(), named[1].decode() if named else "TSV", parameters).bytes())

    def answer(self, status: int, data: bytes, code: str = "") -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        if code:
            self.send_header("X-ClickHouse-Exception-Code", code)
        self.end_headers()
        self.wfile.write(data)

    def log_request(self, *arguments: object, **named: object) -> None:
        pass


def serve(port: str, tls_port: str, cert: str, key: str) -> None:
    import chdb

    engine = chdb.connect("data")  # it stops with its last connection
    engine.query("CREATE DATABASE IF NOT EXISTS shop")
    threading.Thread(target=ThreadingHTTPServer(("127.0.0.1", int(port)), Requests).serve_forever).start()
    secure, context = (
        ThreadingHTTPServer(("127.0.0.1", int(tls_port)), Requests),
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER),
    )
    context.load_cert_chain(cert, key)
    secure.socket = context.wrap_socket(secure.socket, server_side=True)
    secure.serve_forever()


if __name__ == "__main__":
    serve(*sys.argv[1:])
