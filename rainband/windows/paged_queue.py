"""A queue whose newest items are stored with their owner, and whose older ones are in records of their own."""

from __future__ import annotations

from typing import Any, Final

from rainband.state.record_editor import RecordEditor

PAGE: Final = 32


class Overflow:
    """The records that do not fit into the head of the current key. Each belongs to a `group`, and has a name in it.

    A key that starts over gets a new `epoch`, and so never finds the records that it has left to expire.
    """

    def __init__(self, editor: RecordEditor) -> None:
        self.editor = editor
        self.key: object = None
        self.epoch = 0

    def get(self, group: int, name: object) -> Any:
        return self.editor.get((self.key, self.epoch, group, name))

    def put(self, group: int, name: object, value: object) -> None:
        self.editor.put((self.key, self.epoch, group, name), value)


class PagedQueue:
    """Has the items with the numbers from `start` up to `end`. Those from `base` on are in `tail`.

    The others are in pages, each of which ends before a multiple of PAGE. The first page may lack its beginning, so
    items are found by their distance from the end of their page.
    """

    def __init__(self, overflow: Overflow, group: int) -> None:
        self.overflow = overflow
        self.group = group
        self.start = 0
        self.base = 0
        self.tail: list[Any] = []
        self.page_number = -1
        self.page: tuple[Any, ...] = ()  # the last one that was read

    @property
    def end(self) -> int:
        return self.base + len(self.tail)

    def load(self, start: int, base: int, tail: tuple[Any, ...]) -> None:
        self.start = start
        self.base = base
        self.tail = list(tail)
        self.page_number = -1

    def read_page(self, page_number: int) -> tuple[Any, ...]:
        """Return the items of a page, or none if it has expired."""
        if page_number != self.page_number:
            self.page = self.overflow.get(self.group, page_number) or ()
            self.page_number = page_number
        return self.page

    def get(self, number: int) -> Any:
        if number >= self.base:
            return self.tail[number - self.base]
        return self.read_page(number // PAGE)[number % PAGE - PAGE]

    def append(self, item: object) -> None:
        self.tail.append(item)
        if len(self.tail) >= 2 * PAGE:
            size = PAGE - self.base % PAGE
            self.overflow.put(self.group, self.base // PAGE, tuple(self.tail[:size]))
            del self.tail[:size]
            self.base += size
            self.page_number = -1

    def drop_before(self, start: int) -> None:
        if self.start < self.base:
            for page_number in range(self.start // PAGE, min(start, self.base) // PAGE):
                self.overflow.put(self.group, page_number, None)
        if start > self.base:
            del self.tail[: start - self.base]
            self.base = start
        self.start = start

    def drop_from(self, end: int) -> None:
        while end < self.base:
            page_number = self.base // PAGE - 1
            first = max(self.start, page_number * PAGE)
            self.tail = list(self.read_page(page_number)[first - self.base :])
            self.overflow.put(self.group, page_number, None)
            self.base = first
        if end < self.end:
            del self.tail[end - self.base :]

    def take_all(self) -> list[Any]:
        """Delete the pages, and return all items that have not expired."""
        items: list[Any] = []
        if self.start < self.base:
            for page_number in range(self.start // PAGE, self.base // PAGE):
                items.extend(self.read_page(page_number)[max(self.start - (page_number + 1) * PAGE, -PAGE) :])
                self.overflow.put(self.group, page_number, None)
        return items + self.tail
