"""A stand-in for a service of language models: it speaks OpenAI's protocol, and limits requests and tokens."""

from __future__ import annotations

import json
import math
import re
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class Bucket:
    """Allows `rate` per second, and saves up for one second."""

    def __init__(self, rate: float) -> None:
        self.rate = self.level = rate
        self.at = -math.inf

    def wait_s(self, now: float, cost: float = 1) -> float:
        """How long it takes until there is enough."""
        self.level, self.at = min(self.rate, self.level + (now - self.at) * self.rate), now
        return max(0.0, (cost - self.level - 1e-6) / self.rate)

    def take(self, cost: float = 1) -> None:
        self.level -= cost


def embedding_of(text: str, dimensions: int) -> list[float]:
    return [float(text.count(chr(ord("a") + place))) for place in range(dimensions)]


def support(asked: dict[str, Any]) -> dict[str, Any]:
    """The next message of a support chat. It calls the first tool if the user names an order."""
    last = asked["messages"][-1]
    if last["role"] == "tool":
        return {"content": f"Your order is {last['content']}."}
    if order := re.search(r"order (\d+)", last["content"]):
        function = {"name": asked["tools"][0]["function"]["name"], "arguments": json.dumps({"order": order[1]})}
        return {"content": None, "tool_calls": [{"id": "call-1", "type": "function", "function": function}]}
    return {"content": "How can I help?" if len(asked["messages"]) == 1 else "Is there anything else?"}


class Models(ThreadingHTTPServer):
    """It serves on loopback until `close`. `answered` has the time and the texts of each request that it has taken."""

    request_queue_size = 256

    def __init__(self, requests_per_s: float, tokens_per_s: float, delay_s: float = 0.0) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/v1"
        self.requests, self.tokens, self.delay_s = Bucket(requests_per_s), Bucket(tokens_per_s), delay_s
        self.answered: list[tuple[float, list[str]]] = []
        self.refused = 0
        self.lock = threading.Lock()
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def wait_s(self, texts: list[str]) -> float:
        """0 if the request is within both limits. A token is a word."""
        tokens = sum([len(text.split()) for text in texts])
        with self.lock:
            now = time.monotonic()
            wait_s = max(self.requests.wait_s(now), self.tokens.wait_s(now, tokens))
            if wait_s:
                self.refused += 1
            else:
                self.requests.take()
                self.tokens.take(tokens)
                self.answered.append((now, texts))
        return wait_s

    def close(self) -> None:
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    server: Models

    def do_POST(self) -> None:
        with suppress(ConnectionError, ValueError):  # its client was killed
            asked = json.loads(self.rfile.read(int(self.headers["content-length"])))
            texts = asked.get("input") or [asked["messages"][-1]["content"]]
            if wait_s := self.server.wait_s(texts):
                self.answer(429, {"error": {"message": "Rate limit reached"}}, math.ceil(wait_s))
            elif "input" in asked:
                vectors = [embedding_of(text, asked["dimensions"]) for text in texts]
                self.answer(200, {"data": [{"index": at, "embedding": one} for at, one in enumerate(vectors)]})
            elif "tools" in asked:
                self.answer(200, {"choices": [{"index": 0, "message": {"role": "assistant", **support(asked)}}]})
            else:
                time.sleep(self.server.delay_s)
                label = "complaint" if "broken" in texts[0] else "other"
                self.answer(200, {"choices": [{"index": 0, "message": {"role": "assistant", "content": label}}]})

    def answer(self, status: int, body: dict[str, Any], retry_after_s: int = 0) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        if retry_after_s:
            self.send_header("Retry-After", str(retry_after_s))
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_: object) -> None: ...
