"""The progress of a long command: a live progress bar on a terminal, plain lines elsewhere."""

from __future__ import annotations

import contextlib
import sys
import threading
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from rainband.cli.text.output import escape_controls, print_text

if TYPE_CHECKING:
    from rich.live import Live
    from rich.progress import Progress

REFRESH_S = 0.4
PLAIN_LINES = 4


class Display:
    """Prints lines of `label  text`. Inside `watching` it also shows a progress bar with the most frequent words."""

    def __init__(self, quiet: bool = False) -> None:
        self.quiet = quiet
        self.live: Live | None = None
        self.bar: Progress | None = None
        self.total = 0
        self._reported = 0

    def line(self, label: str, text: str) -> None:
        if self.quiet:
            return
        if self.live is not None:
            self.live.console.print(escape_controls(f"{label:<9} {text}"), markup=False, highlight=False)
        else:
            print_text(f"{label:<9} {text}")

    @contextlib.contextmanager
    def watching(self, total: int) -> Iterator[None]:
        """Show a progress bar inside this block. `progress` must report how many of `total` lines are done."""
        self.total = total
        if self.quiet or not sys.stdout.isatty():
            yield
            return
        from rich.live import Live
        from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn

        columns = (TextColumn("lines    "), BarColumn(40), MofNCompleteColumn(), TimeElapsedColumn())
        self.bar = Progress(*columns)
        self.bar.add_task("lines", total=total)
        with Live(self.bar, refresh_per_second=4) as self.live:
            yield
        self.live = None

    def progress(self, done: int, words: Sequence[tuple[str, int]], is_final: bool = False) -> None:
        """Report that `done` lines are acked. `words` are the most frequent ones, and lag behind until `is_final`."""
        if self.quiet:
            return
        if self.live is not None and self.bar is not None:
            self.bar.update(self.bar.task_ids[0], completed=done)
            self.live.update(_picture(self.bar, words))
        elif is_final:
            top = "  ".join(f"{word} {count:,}" for word, count in words[:5])
            self.line("lines", f"{done:,} of {self.total:,} counted; top words: {top}")
        elif self._reported < (step := PLAIN_LINES * done // max(1, self.total)) < PLAIN_LINES:
            self._reported = step
            self.line("lines", f"{done:,} of {self.total:,} read")

    def pause(self, seconds: float = REFRESH_S) -> None:
        """Wait until it is time to call `progress` again."""
        threading.Event().wait(seconds)


def _picture(bar: Progress, words: Sequence[tuple[str, int]]) -> Any:
    from rich.console import Group
    from rich.table import Table
    from rich.text import Text

    table = Table(box=None, show_header=False, padding=(0, 2, 0, 0))
    top = max((count for _, count in words), default=1)
    for word, count in words:
        table.add_row(
            Text(f"          {word}"), Text(f"{count:,}", justify="right"), Text("━" * (30 * count // top), "cyan")
        )
    return Group(bar, table)
