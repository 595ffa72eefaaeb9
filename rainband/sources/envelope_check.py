"""Reports the entries of `Json(envelope=)` that match nothing in a task's first messages, or hide an item's field."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf

from rainband.formats.json.items import ItemSplitter, Run

FIRST_MESSAGES = 20
FIRST_S = 5.0  # after the first message. On a quiet feed, the others may take hours
NOTICE = (
    "envelope: nothing matches {paths} in the first messages, so their items lack that field. A path starts at the top "
    "of the message, which has the keys {keys!r:.300}, and needs their exact spelling"
)
OVERWRITES = (
    "envelope: the path {path!r} overwrites the field {name!r} of each item. To keep both, or to end this notice, name "
    "it yourself, as in envelope={{{other!r}: {path!r}}}"
)


class EnvelopeCheck:
    """Watches the first messages of one task, and gives each notice at most once."""

    def __init__(self, notify: Callable[[str], None], now: Callable[[], float]) -> None:
        self._notify = notify
        self._now = now
        self._messages_left = FIRST_MESSAGES
        self._due_at = inf
        self._unmatched: set[str] | None = None  # paths. None before the first message
        self._top_keys: list[str] = []

    def look_at(self, splitter: ItemSplitter, runs: Sequence[Run]) -> None:
        """Take note of the envelope fields in these `runs` of items."""
        for run in runs:
            if self._unmatched == set():
                return
            if run.number and run.levels:
                if self._unmatched is None:
                    self._report_overwriting(splitter, run)
                self._note(splitter.find_unmatched(run), list(run.levels[0]))

    def report_if_due(self) -> None:
        if self._unmatched and self._now() >= self._due_at:
            self.report()

    def report(self) -> None:
        """End the check, and name the paths that have not matched so far."""
        if self._unmatched:
            paths = ", ".join(map(repr, sorted(self._unmatched)))
            self._unmatched = set()
            self._notify(NOTICE.format(paths=paths, keys=self._top_keys))

    def _report_overwriting(self, splitter: ItemSplitter, run: Run) -> None:
        for name, path in splitter.find_overwriting(run).items():
            self._notify(OVERWRITES.format(path=path, name=name, other="_".join(splitter.envelope[name])))

    def _note(self, unmatched: set[str], top_keys: list[str]) -> None:
        if self._unmatched is None:
            self._unmatched = unmatched
            self._top_keys = top_keys
            self._due_at = self._now() + FIRST_S
        self._unmatched &= unmatched
        self._messages_left -= 1
        if not self._messages_left:
            self.report()
