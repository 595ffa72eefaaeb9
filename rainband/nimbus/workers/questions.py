"""Passes clients' questions to the workers of a topology, and stores the answers for them. Pure.

ask(question)          lets `take` return it for supervisors a and b. There is no answer yet
hear(answer by a)
ask(question) again    returns the answer by a, once
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from rainband.nimbus.workers.state_queries import StateQueries
from rainband.records.questions import Question, WorkerAnswer

KEPT_S = 10.0


@dataclass(slots=True)
class OpenQuestion:
    """A question whose client last asked at `heard_at`, and the answers that the client has not fetched yet."""

    topology_id: str
    heard_at: float
    answers: list[WorkerAnswer] = field(default_factory=list)


class WorkerQuestions:
    """The open questions by token. Forgets a question if its client has been silent for KEPT_S."""

    def __init__(self) -> None:
        self.states = StateQueries()  # whose clients wait for each reply
        self._open: dict[str, OpenQuestion] = {}
        self._to_ask: list[tuple[str, Question, frozenset[str]]] = []

    def ask(
        self, topology_id: str, question: Question, supervisors: Iterable[str], now: float, repeat: bool
    ) -> tuple[WorkerAnswer, ...]:
        """The answers since the last call. The first call, and each one with `repeat`, asks the `supervisors`."""
        for token in [token for token, known in self._open.items() if now > known.heard_at + KEPT_S]:
            del self._open[token]
        known = self._open.get(question.token)
        if known is None or repeat:
            self._to_ask.append((topology_id, question, frozenset(supervisors)))
        if known is None or known.topology_id != topology_id:
            known = self._open[question.token] = OpenQuestion(topology_id, now)
        known.heard_at = now
        answers, known.answers = known.answers, []
        return tuple(answers)

    def is_open(self, token: str) -> bool:
        """Whether this question was asked before, so that its client only fetches the answers."""
        return token in self._open

    def hear(self, topology_id: str, answers: Iterable[WorkerAnswer]) -> None:
        """Add answers of workers. Ignore those without an open question."""
        for answer in answers:
            known = self._open.get(answer.answer.token)
            if known is not None and known.topology_id == topology_id:
                known.answers.append(answer)

    def take(self) -> list[tuple[str, Question, frozenset[str]]]:
        """The new questions since the last call, each with its topology id and the supervisors to ask."""
        asked, self._to_ask = self._to_ask, []
        return asked
