"""The child's side of the multilang protocol, with the interface of Storm's module `storm`. It needs only Python 3."""
# ruff: noqa: A002 - the names are Storm's

from __future__ import annotations

import json
import os
import sys
import threading
import traceback
from collections import deque
from dataclasses import dataclass
from functools import partial
from typing import Any


class _Session:
    output: Any = None
    writing = threading.Lock()
    commands: deque[Any] = deque()
    is_spout = False
    anchor: Tuple | None = None


@dataclass(eq=False)
class Tuple:
    """What a bolt receives."""

    id: str
    component: str
    stream: str
    task: int
    values: list[Any]

    def is_heartbeat_tuple(self) -> bool:
        return (self.task, self.stream) == (-1, "__heartbeat")

    def is_tick_tuple(self) -> bool:
        return (self.task, self.stream) == (-1, "__tick")


def readMsg() -> Any:
    lines: list[bytes] = []
    for line in sys.stdin.buffer:
        if line == b"end\n":
            return json.loads(b"".join(lines))
        lines.append(line)
    raise SystemExit(0)


def readCommand() -> Any:
    message = _Session.commands.popleft() if _Session.commands else readMsg()
    while isinstance(message, list):  # task ids that nobody has asked for
        message = readMsg()
    return message


def readTaskIds() -> list[int]:
    while not isinstance(message := readMsg(), list):
        _Session.commands.append(message)
    return message


def readTuple() -> Tuple:
    return Tuple(*map(readCommand().get, ("id", "comp", "stream", "task", "tuple")))


def sendMsgToParent(msg: object) -> None:
    with _Session.writing:
        print(json.dumps(msg) + "\nend", file=_Session.output, flush=True)


def send(command: str, **fields: object) -> None:
    sendMsgToParent({"command": command, **{name: value for name, value in fields.items() if value is not None}})


def initComponent() -> list[Any]:
    """Answer the handshake, and return settings and context. From now on, what is printed goes to stderr."""
    _Session.output = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    sys.stdout = sys.stderr
    handshake = readMsg()
    with open(os.path.join(handshake["pidDir"], str(os.getpid())), "w"):
        sendMsgToParent({"pid": os.getpid()})
    return [handshake["conf"], handshake["context"]]


def emitBolt(tup: Any, stream: str | None = None, anchors: Any = (), directTask: int | None = None) -> None:
    ids = [anchor.id for anchor in ([_Session.anchor] if _Session.anchor else anchors)]
    send("emit", tuple=tup, stream=stream, anchors=ids, task=directTask)


def emitSpout(tup: Any, stream: str | None = None, id: object = None, directTask: int | None = None) -> None:
    send("emit", tuple=tup, stream=stream, id=id, task=directTask)


def emitDirect(task: int | None, *arguments: Any, **options: Any) -> None:
    (emitSpout if _Session.is_spout else emitBolt)(*arguments, **{"directTask": task, **options})


def emit(*arguments: Any, **options: Any) -> list[int]:
    emitDirect(None, *arguments, **options)
    return [options["directTask"]] if options.get("directTask") else readTaskIds()


def ack(tup: Tuple) -> None:
    send("ack", id=tup.id)


def fail(tup: Tuple) -> None:
    send("fail", id=tup.id)


def reportError(msg: str) -> None:
    send("error", msg=msg)


def rpcMetrics(name: str, params: object) -> None:
    send("metrics", name=name, params=params)


def log(msg: object, level: int = 2) -> None:
    send("log", msg=str(msg), level=level)


sync = partial(send, "sync")
logTrace, logDebug, logInfo, logWarn, logError = (partial(log, level=level) for level in range(5))


class _Component:
    def initialize(self, conf: dict[str, Any], context: dict[str, Any]) -> None:
        """Called before anything else."""

    def _step(self) -> None:
        raise NotImplementedError

    def run(self) -> None:
        _Session.is_spout = isinstance(self, Spout)
        try:
            self.initialize(*initComponent())
            while True:
                self._step()
        except Exception:
            reportError(traceback.format_exc())
            sys.exit(1)


class Bolt(_Component):
    """Anchors and acks by itself."""

    def process(self, tup: Tuple) -> None:
        """Called for each tuple, also for ticks."""

    def _step(self) -> None:
        if (tup := readTuple()).is_heartbeat_tuple():
            sync()
        else:
            self._take(tup)

    def _take(self, tup: Tuple) -> None:
        self.process(tup)


class BasicBolt(Bolt):
    """Its emits are anchored to the tuple, which is acked when `process` returns and fails when it raises."""

    def _take(self, tup: Tuple) -> None:
        _Session.anchor = tup
        try:
            self.process(tup)
        except Exception:
            reportError(traceback.format_exc())
            fail(tup)
        else:
            ack(tup)


class Spout(_Component):
    """Define `nextTuple()`, and as needed `ack(id)`, `fail(id)`, `activate()` and `deactivate()`."""

    def _ignore(self, *_: object) -> None:
        pass

    nextTuple = ack = fail = activate = deactivate = _ignore

    def _step(self) -> None:
        message = readCommand()
        name = message["command"]
        getattr(self, "nextTuple" if name == "next" else name)(*[message["id"]] if name in ("ack", "fail") else [])
        sync()
