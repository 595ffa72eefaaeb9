"""A feed of made-up posts, as server-sent events."""

from __future__ import annotations

import json
import threading
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

TAGS = ("Tea", "rain", "Python", "cats", "jazz")
POSTS = 600


def post(second: int) -> dict[str, object]:
    """Every post has the tag that is in fashion, which changes each two minutes, and one of the others."""
    names = TAGS[second // 120], TAGS[second % len(TAGS)]
    return {
        "created_at": (datetime(2026, 3, 4, 10, tzinfo=UTC) + timedelta(seconds=second)).isoformat(),
        "account": {"name": f"user-{second % 17}"},
        "tags": [{"name": name, "url": f"/tags/{name}"} for name in names],
    }


class Posts(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        """Continue behind the last event that the client has. The status 204 says that there are no more."""
        first = int(self.headers.get("last-event-id", -1)) + 1
        self.send_response(200 if first < POSTS else 204)
        self.send_header("content-type", "text/event-stream")
        self.end_headers()
        for second in range(first, POSTS):
            self.wfile.write(f"id: {second}\nevent: update\ndata: {json.dumps(post(second))}\n\n".encode())

    def log_message(self, *_: object) -> None:
        pass


def serve_posts() -> str:
    """Serve the feed on loopback for as long as this process lives. Returns its URL."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), Posts)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}/"
