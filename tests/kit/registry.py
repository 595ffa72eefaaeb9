"""Stands in for a schema registry: the part of its REST API that confluent-kafka's client uses."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer


class Registry(HTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.schemas, self.is_down = [], False
        threading.Thread(target=self.serve_forever, args=[0.01], daemon=True).start()

    def __exit__(self, *error):
        self.shutdown()
        self.server_close()

    def answer(self, path, body):
        if self.is_down:
            return 503, {"error_code": 50003, "message": "no leader"}
        match path.partition("?")[0].split("/")[1:]:
            case ["subjects", subject, "versions"]:
                self.schemas.append({**body, "subject": subject, "id": len(self.schemas) + 1, "version": 1})
                found = self.schemas
            case ["subjects", subject, *_]:
                found = [each for each in self.schemas if each["subject"] == subject]
            case ["schemas", "ids", number]:
                found = [each for each in self.schemas if each["id"] == int(number)]
            case _:
                found = []
        return (200, found[-1]) if found else (404, {"error_code": 40403 if "ids" in path else 40401, "message": "no"})


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}")
        status, answer = self.server.answer(self.path, body)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())

    do_POST = do_GET

    def log_message(self, *arguments):
        pass
