"""The letters of one task."""

from __future__ import annotations

from rainband.worker.letters.letter import Letter


class LetterStore:
    """Counts what one task gives up."""

    def __init__(self) -> None:
        self.dead_letters = 0
        self.late = 0
        self.late_by_s = 0.0

    def add(self, letter: Letter) -> None:
        if letter.late_by_s is None:
            self.dead_letters += 1
        else:
            self.late += 1
            self.late_by_s = max(self.late_by_s, letter.late_by_s)
