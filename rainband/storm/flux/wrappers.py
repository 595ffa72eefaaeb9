"""The few Java classes that a Flux file may name, in Python."""

from __future__ import annotations

import logging
import random
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from rainband import Bolt, Spout, TopologyContext, Tuple
from rainband.storm.foreign import now
from rainband.storm.shell import ShellBolt, ShellSpout
from rainband.storm.streamparse.project import RUN_CLASS


class FluxShellBolt:
    """Collects what the file says about a shell component."""

    kind: type[ShellBolt | ShellSpout] = ShellBolt

    def __init__(self, command: Sequence[str], outputs: Sequence[str] | None = None) -> None:
        self.command = [*RUN_CLASS, command[-1].split()[-1]] if command[:1] == ["streamparse_run"] else command
        self.outputs = {} if outputs is None else {"default": outputs}
        self.config: dict[str, Any] = {}
        self.env: Mapping[str, str] = {}

    def set_default_stream(self, fields: Sequence[str]) -> None:
        self.outputs["default"] = fields

    def set_named_stream(self, name: str, fields: Sequence[str]) -> None:
        self.outputs[name] = fields

    def add_component_config(self, key: str, value: object) -> None:
        self.config[key] = value

    def set_env(self, env: Mapping[str, str]) -> None:
        self.env = env


class FluxShellSpout(FluxShellBolt):
    """The same for a spout."""

    kind = ShellSpout


class LogInfoBolt(Bolt):
    """Logs each tuple."""

    def execute(self, tup: Tuple) -> None:
        logging.getLogger("LogInfoBolt").info(
            "source: %s:%d, stream: %s, %s", tup.component, tup.task, tup.stream, [*tup]
        )


class TestWordSpout(Spout):
    """Emits one of five names, ten times a second."""

    outputs = ("word",)

    def __init__(self, is_distributed: bool = True) -> None:
        self.due_at = 0.0

    def next_tuple(self) -> None:
        if now() >= self.due_at:
            self.due_at = now() + 0.1
            self.emit([random.choice(("nathan", "mike", "jackson", "golda", "bertels"))], message_id=None)


class TestWordCounter(Bolt):
    """Emits each word with its count so far."""

    outputs = ("word", "count")

    def prepare(self, context: TopologyContext) -> None:
        self.counts: Counter[object] = Counter()

    def execute(self, tup: Tuple) -> None:
        self.counts[tup[0]] += 1
        self.emit([tup[0], self.counts[tup[0]]])


WRAPPERS = {
    kind.__name__: kind for kind in (FluxShellBolt, FluxShellSpout, LogInfoBolt, TestWordSpout, TestWordCounter)
}
