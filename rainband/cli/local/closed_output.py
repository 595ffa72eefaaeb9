"""Ends a local run when the program that reads its output, such as `head`, has gone."""

from __future__ import annotations

import os
import select
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, TextIO

from rainband.cli.text.output import escape_controls, print_note

if TYPE_CHECKING:
    from rainband.records.heartbeats import ErrorRecord
    from rainband.topology.graph import Topology

CUT_SHORT = 141  # the exit code of a command that SIGPIPE has ended
BROKEN_PIPE = BrokenPipeError.__name__


def is_output_closed() -> bool:
    return is_closed(sys.stdout)


def is_closed(stream: TextIO) -> bool:
    """Whether it is a pipe that nobody reads any more."""
    poll = select.poll()
    try:
        poll.register(stream, select.POLLOUT)
    except OSError, TypeError, ValueError:  # it is not a file, as in a notebook
        return False
    return any(events & (select.POLLERR | select.POLLHUP) for _, events in poll.poll(0))


def discard_output() -> None:
    """Send the rest of each closed stream to /dev/null. Otherwise Python fails to flush it, and exits with 120."""
    for stream in filter(is_closed, (sys.stdout, sys.stderr)):
        with open(os.devnull, "w") as nowhere:
            os.dup2(nowhere.fileno(), stream.fileno())


class OutputWatch:
    """Decides whether a closed output ends the run. Like any command, a job that prints nothing continues."""

    def __init__(self, topology: Topology) -> None:
        from rainband.sinks import PrintSink

        self.plan = topology.plan
        self.print_sinks = {name for name, code in topology.components.items() if isinstance(code, PrintSink)}
        self.has_relayed = False

    def relay(self, stream_name: str, text: str) -> None:
        """Print what a worker process has printed."""
        self.has_relayed |= stream_name == "stdout"
        stream = getattr(sys, stream_name)
        encoding = stream.encoding or "utf-8"
        shown = escape_controls(text) if stream.isatty() else text
        stream.write(shown.encode(encoding, "backslashreplace").decode(encoding))
        stream.flush()

    def find_printers(self, errors: Sequence[ErrorRecord]) -> set[str]:
        return self.print_sinks | {error.component for error in errors if BROKEN_PIPE in error.error}

    def must_end(self, errors: Sequence[ErrorRecord]) -> bool:
        return bool(self.has_relayed or self.find_printers(errors)) and is_output_closed()

    def report_end(self, errors: Sequence[ErrorRecord]) -> int:
        """Name the other sinks, which the early end leaves unfinished. Returns the exit code."""
        printers = self.find_printers(errors)
        unfinished = []
        for name, component in sorted(self.plan.components.items()):
            is_last_step = component.kind == "bolt" and not component.stateful and not self.plan.downstream(name)
            # Such a step, as from `to()`, acts as a sink, unless it may be the one that prints.
            if name not in printers and (component.sink_key is not None or (is_last_step and printers)):
                unfinished.append(f"'{name}'")
        if not unfinished:
            return 0
        print_note(
            f"{self.plan.name} has stopped early, because its output was closed, so {', '.join(unfinished)} may lack "
            "rows. To let it finish, send the output to a file"
        )
        return CUT_SHORT
