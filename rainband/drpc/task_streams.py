"""The server's end of the connections of DRPC topologies: see protocol.py."""

from __future__ import annotations

import asyncio
from collections import Counter, defaultdict
from collections.abc import Coroutine
from functools import partial

import msgspec
from starlette.types import Receive, Send

from rainband.drpc.requests import DRPCError, Requests
from rainband.drpc.worker_streams import read_lines

REPORT = msgspec.json.Decoder(tuple[str, str, str])


class TaskStreams:
    """Gives `requests` to spouts, and takes the reports on them. `spouts` counts those of each function."""

    def __init__(self, requests: Requests) -> None:
        self._requests = requests
        self._idle: defaultdict[str, list[asyncio.Future[None]]] = defaultdict(list)
        self._watchers: dict[asyncio.Queue[str], str] = {}  # the function of each
        self.spouts: Counter[str] = Counter()

    def wake(self, function: str) -> None:
        """Wake the spout that has been idle the longest."""
        while idle := self._idle.get(function):
            if not (spout := idle.pop(0)).cancelled():
                return spout.set_result(None)

    async def serve_task(self, function: str, receive: Receive, send: Send) -> None:
        """A task without a `function` only reports."""
        spout = Counter([function] if function else [])
        self.spouts += spout
        try:
            await self._converse(self._feed(function, send), receive, send)
        finally:
            self.spouts -= spout
            self._requests.lose(send)

    async def serve_watcher(self, function: str, receive: Receive, send: Send) -> None:
        cancelled: asyncio.Queue[str] = asyncio.Queue()

        async def pass_on() -> None:
            while True:
                await _send_line(send, await cancelled.get(), "")

        self._watchers[cancelled] = function
        try:
            await self._converse(pass_on(), receive, send)
        finally:
            del self._watchers[cancelled]

    async def _converse(self, sending: Coroutine[None, None, None], receive: Receive, send: Send) -> None:
        """Send lines and take reports, until the task disconnects."""
        await send({"type": "http.response.start", "status": 200, "headers": []})
        sender = asyncio.create_task(sending)
        try:
            async for line in read_lines(receive):
                kind, request_id, text = REPORT.decode(line)
                if kind == "failed":
                    self._requests.retry(request_id, text)
                else:
                    self._requests.finish(request_id, text if kind == "result" else DRPCError(text))
        finally:
            sender.cancel()

    async def _feed(self, function: str, send: Send) -> None:
        while function:
            if request := self._requests.take(function, send):
                request.cancel = partial(self._cancel, function, request.id)
                await _send_line(send, request.id, request.args)
            else:
                self._idle[function].append(asyncio.get_running_loop().create_future())
                await self._idle[function][-1]

    def _cancel(self, function: str, request_id: str) -> None:
        for cancelled, watched in self._watchers.items():
            if watched == function:
                cancelled.put_nowait(request_id)


async def _send_line(send: Send, request_id: str, text: str) -> None:
    line = msgspec.json.encode((request_id, text)) + b"\n"
    await send({"type": "http.response.body", "body": line, "more_body": True})
