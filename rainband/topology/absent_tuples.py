"""The `window.tuples` of a bolt that defines `execute`, and so keeps none."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any


class AbsentTuples(tuple[Any, ...]):
    """An empty tuple that gives a notice when it is first read. Testing or comparing it does not count as reading."""

    _bolt_name: str
    _notify: Callable[[str], None] | None

    def __new__(cls, bolt_name: str, notify: Callable[[str], None]) -> AbsentTuples:
        absent = super().__new__(cls)
        absent._bolt_name = bolt_name
        absent._notify = notify
        return absent

    def _note_read(self) -> None:
        if notify := self._notify:
            self._notify = None
            notify(
                f"window.tuples is always empty, because {self._bolt_name} defines execute. "
                "Remove execute, or collect what you need in a state there"
            )

    def __bool__(self) -> bool:
        return False

    def __len__(self) -> int:
        self._note_read()
        return 0

    def __iter__(self) -> Iterator[Any]:
        self._note_read()
        return iter(())

    def __getitem__(self, index: Any) -> Any:
        self._note_read()
        return super().__getitem__(index)

    def __contains__(self, item: object) -> bool:
        self._note_read()
        return False

    def __reduce__(self) -> tuple[type, tuple[()]]:
        """A copy or a pickle is a plain tuple."""
        return tuple, ()
