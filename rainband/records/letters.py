"""Stored dead letters and late rows: what clients ask the workers about them, and what they show."""

from __future__ import annotations

from typing import Any

from rainband.records.record import Record, Token

GROUPS_MAX = 20
EXAMPLES_MAX = 3


class StoredLetter(Record, frozen=True):
    """A row that `component` gave up at `at` (wall time), because of `error`. Ids sort by age.

    `source` emitted it on `stream`, with the event `time`. `origin` is its place in a file or topic, or else that
    stream. `values` are by field, as JSON would show them. A window or timer has its key there, and its `state`. A
    `late` row would have been kept with a `lateness_s` of `lateness_needed_s`.
    """

    id: str
    at: float
    component: str
    task: int
    error: str
    source: str
    stream: str
    origin: str
    values: dict[str, Any]
    retries: int = 0
    time: float | None = None
    state: dict[str, Any] | None = None
    late: bool = False
    lateness_needed_s: float | None = None


class LetterGroup(Record, frozen=True):
    """The `count` stored letters of one `component` with the same error.

    `pattern` is that error with "…" in place of numbers and quoted values. `examples` are a few, newest first.
    """

    component: str
    pattern: str
    count: int
    examples: tuple[StoredLetter, ...] = ()


class StoredLetters(Record, frozen=True):
    """The oldest or the newest `letters` of the `kept` ones, in either case oldest first.

    `evicted` dead letters and late rows had to make room for newer ones. The letters of `silent` workers (`host:port`)
    are missing. With `by_error`, `groups` has the 20 most frequent errors of all kept letters, largest first.
    """

    letters: tuple[StoredLetter, ...] = ()
    kept: int = 0
    evicted: int = 0
    silent: tuple[str, ...] = ()
    groups: tuple[LetterGroup, ...] = ()


class Replayed(Record, frozen=True):
    """How many dead letters were `replayed`, and how many are `left` in the store, for these `reasons`.

    Of those that are left, `late` ones are behind the watermark of their component.
    """

    replayed: int = 0
    left: int = 0
    reasons: tuple[str, ...] = ()
    late: int = 0


class AskLetters(Record, frozen=True, tag="ask_letters"):
    """Asks for the first `count` letters `after` an id, of one component or of all. The answer is a LettersFound.

    With `newest`, the order is reversed, so they are the newest ones before that id.
    """

    token: Token
    late: bool = False
    component: str = ""
    after: str = ""
    count: int = 0
    newest: bool = False
    by_error: bool = False


class LettersFound(Record, frozen=True, tag="letters_found"):
    """`kept` counts all letters of the kind that was asked for, by component."""

    token: Token
    letters: tuple[StoredLetter, ...] = ()
    has_more: bool = False
    kept: dict[str, int] = {}
    newest: bool = False  # as in the question, unless a daemon of an earlier release has ignored that
    groups: tuple[LetterGroup, ...] = ()


class ReplayLetters(Record, frozen=True, tag="replay_letters"):
    """Replays some more of the dead letters that were there at the first question of this `replay`.

    The answer is a ReplayProgress.
    """

    token: Token
    replay: Token
    component: str = ""
    out_of_order: bool = False


class ReplayProgress(Record, frozen=True, tag="replay_progress"):
    """`waiting` letters have not had their turn. `is_saved`: a checkpoint has all that were replayed."""

    token: Token
    done: Replayed = Replayed()
    waiting: int = 0
    is_saved: bool = True


def letters_key(task: int) -> int:
    """Without checkpoints, the letters of a spout task travel among the positions, under this key."""
    return -task
