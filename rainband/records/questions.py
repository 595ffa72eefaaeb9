"""The questions that clients ask the workers of a topology, and the answers.

A question travels from the client to Nimbus, to the supervisors and to their workers. Answers return with the next
heartbeat, and Nimbus gives each to its client once. The client draws a random `token` for each question, which the
answers repeat.
"""

from __future__ import annotations

from typing import Any, Literal, Union

from rainband.records.letters import (
    AskLetters,
    DiscardLetters,
    DiscardProgress,
    LettersFound,
    ReplayLetters,
    ReplayProgress,
)
from rainband.records.probes import AskProbe, LoopBlocked, ProbeProgress
from rainband.records.record import Record, Sender, Token
from rainband.records.states import AskStates, StatesFound

LogLevel = Literal["DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL"]


class AskStacks(Record, frozen=True, tag="ask_stacks"):
    """Asks for the Python stacks of the worker's threads. The answer is a StacksText."""

    token: Token = ""


class AskTuples(Record, frozen=True, tag="ask_tuples"):
    """Asks for the tuples that `component` receives, or with `emitted` for those that it emits.

    The first question starts a tap in the worker. The answer to each one is a TappedTuples, with what the tap has seen
    since the previous question. `where` is a condition as in `topology.conditions`.
    """

    token: Token
    component: str
    where: str = ""
    emitted: bool = False


class AskPending(Record, frozen=True, tag="ask_pending"):
    """Asks for the `count` rows of spouts that have been pending the longest. The answer is a PendingRows.

    With `roots`, asks which of these trees are still pending, and where their tuples are.
    """

    token: Token
    count: int = 10
    roots: tuple[int, ...] = ()


class SetLogLevel(Record, frozen=True, tag="set_log_level"):
    """Changes the level of `logger` ('' is the root) for `for_s` seconds. The answer is a CurrentLogLevel."""

    token: Token
    level: LogLevel
    for_s: float
    logger: str = ""


class AskProfile(Record, frozen=True, tag="ask_profile"):
    """Asks where the tasks spend their time in the next `seconds`. The answer is a Profile."""

    token: Token
    seconds: float = 5.0


SINK_ROWS_MAX = 5000  # in an answer


class AskSinkRows(Record, frozen=True, tag="ask_sink_rows"):
    """Asks what the sink `component` holds, or only of its input `source`. Repeat it until a SinkRows comes."""

    token: Token
    component: str
    source: str = ""


Question = Union[
    AskStacks, AskTuples, AskPending, AskStates, SetLogLevel, AskProfile, AskLetters, ReplayLetters, AskProbe,
    AskSinkRows, DiscardLetters,
]


class StacksText(Record, frozen=True, tag="stacks_text"):
    """The Python stacks of a worker's threads."""

    text: str
    token: Token = ""


class TappedTuple(Record, frozen=True):
    """A tuple that a `Tap` has seen."""

    at: float
    """When it was seen, in seconds since 1970."""
    task: int
    """The id of the task that received or emitted it."""
    source: str
    """The component that emitted it."""
    stream: str
    """The stream on which it was emitted."""
    values: dict[str, Any]
    """The values by field. Unserializable ones become text, long ones are cut, and masked ones are `***`."""


class TappedTuples(Record, frozen=True, tag="tapped_tuples"):
    """The tuples that a tap has seen since the last question, in order.

    `left_out` counts those that matched but were too many to send. `unread` counts those that the tap did not look at,
    because it had used up its share of the worker's time.
    """

    token: Token
    tuples: tuple[TappedTuple, ...] = ()
    left_out: int = 0
    unread: int = 0


class PendingRow(Record, frozen=True):
    """A row that a spout task emitted `age_s` seconds ago, and that is neither acked nor failed."""

    root: int
    component: str
    task: int
    message_id: str
    age_s: float


class WaitingTuple(Record, frozen=True):
    """A tuple of the tree `root` that is not finished: the task where it is, and `why` it waits there.

    `root` is 0 if the task holds tuples, and the runtime does not know which. `component` is '' between two workers.
    """

    root: int
    component: str
    task: int
    why: str


class PendingRows(Record, frozen=True, tag="pending_rows"):
    token: Token
    rows: tuple[PendingRow, ...] = ()
    waiting: tuple[WaitingTuple, ...] = ()


class CurrentLogLevel(Record, frozen=True, tag="log_level_set"):
    """The `level` that the logger has now."""

    token: Token
    level: str


class ProfiledStack(Record, frozen=True):
    """One call stack in a `Profile`."""

    component: str
    """The component whose code was running."""
    frames: tuple[str, ...]
    """The lines of code, starting with the callback."""
    count: int
    """The number of samples with this stack."""


class Profile(Record, frozen=True, tag="profile"):
    """The result of `Running.profile`."""

    token: Token = ""
    """The id of the request that a worker answers. It is empty in the merged result."""
    samples: int = 0
    """The number of samples that each worker took."""
    stacks: tuple[ProfiledStack, ...] = ()
    """The stacks of user code in those samples, most frequent first."""


class SinkRows(Record, frozen=True, tag="sink_rows"):
    """What the destination holds if it `is_read_back`, or else the last rows that this worker has written there.

    Values are as in a TappedTuple. `problem` says why reading has failed.
    """

    token: Token
    rows: tuple[dict[str, Any], ...] = ()
    has_more: bool = False
    is_read_back: bool = False
    problem: str = ""


Answer = Union[
    StacksText, TappedTuples, PendingRows, StatesFound, CurrentLogLevel, Profile, LettersFound, ReplayProgress,
    ProbeProgress, LoopBlocked, SinkRows, DiscardProgress,
]


class WorkerAnswer(Record, frozen=True):
    """The answer of one worker, which is named `host:port pid N`."""

    worker: str
    answer: Answer


class GetAnswers(Record, frozen=True, tag="get_answers"):
    """Ask all workers of topology `name`, and return the answers that have arrived since the last request.

    Only the first request asks the workers, unless `repeat` is set.
    """

    name: str
    question: Question
    repeat: bool = False
    by: Sender | None = None


class TracedTuple(Record, frozen=True):
    """An unfinished tuple that keeps a row pending."""

    component: str
    """The component at which it waits, or an empty string between two workers."""
    task: int
    """The id of the task at which it waits."""
    worker: str
    """The task's worker, as `host:port pid N`."""
    why: str
    """What it is waiting for."""


class TracedRow(Record, frozen=True):
    """A pending row in a `Trace`."""

    component: str
    """The spout that emitted it."""
    task: int
    """The id of the spout's task."""
    worker: str
    """The task's worker, as `host:port pid N`."""
    message_id: str
    """The row's message id, as text."""
    age_s: float
    """How long it has been pending."""
    waits_for: tuple[TracedTuple, ...] = ()
    """The unfinished tuples of its tree."""


class Trace(Record, frozen=True):
    """The result of `Running.trace`."""

    rows: tuple[TracedRow, ...] = ()
    """The rows that have been pending the longest, oldest first."""
    silent: tuple[str, ...] = ()
    """The workers (`host:port`) that did not respond."""


class Answers(Record, frozen=True, tag="answers"):
    answers: tuple[WorkerAnswer, ...] = ()
