"""Stands in for a schema registry: the part of its REST API that confluent-kafka's client uses.

Lookups by id follow `getSchemaKeyUsingContexts` in https://github.com/confluentinc/schema-registry. Each context has
its own ids, and a lookup leaves the default context only for a `subject` that has this id in another.

With `limits_to_subject`, it searches only that subject, as in
https://cloud.google.com/managed-service-for-apache-kafka/docs/reference/rest/v1/projects.locations.schemaRegistries.contexts.schemas/get
"""

import json
import ssl
import threading
from base64 import b64encode
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qs


class Registry(HTTPServer):
    def __init__(self, certificate=None, login=""):
        super().__init__(("127.0.0.1", 0), Handler)
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*certificate)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.authorization = f"Basic {b64encode(login.encode()).decode()}" if login else None
        self.url = f"{'https' if certificate else 'http'}://127.0.0.1:{self.server_port}"
        self.schemas, self.is_down = [], False
        self.limits_to_subject = False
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
                subjects = parse_qs(path.partition("?")[2]).get("subject", ())
                with_id = [each for each in self.schemas if each["id"] == int(number)]
                in_default = [each for each in with_id if "context" not in each]
                in_subject = [each for each in with_id if each["subject"] in subjects]
                found = [each for each in in_subject if each in in_default] or in_subject
                if not (subjects and self.limits_to_subject):
                    found = found or in_default
            case ["schemas", "guids", guid]:
                found = [each for each in self.schemas if each.get("guid") == guid]
            case _:
                found = []
        return (200, found[-1]) if found else (404, {"error_code": 40403 if "ids" in path else 40401, "message": "no"})


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        content = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        body = json.loads(content) if content.startswith(b"{") else {}  # a token service gets a form
        if self.server.authorization in (None, self.headers.get("Authorization")):
            status, answer = self.server.answer(self.path, body)
        else:
            status, answer = 401, {"error_code": 401, "message": "Unauthorized"}
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())

    do_POST = do_GET

    def log_message(self, *arguments):
        pass
