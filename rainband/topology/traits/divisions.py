"""What a component declares about sharing its work among tasks, for `rules/dividing.py`. Plans store these values."""

from inspect import getattr_static
from typing import Final

# It can be divided.
DIVIDES: Final = "divides"  # its tasks share nothing. For a source, one task keeps no order across partitions either
BY_KEY: Final = "by key"  # it needs the rows of each key in order, as a running total does
MIXES: Final = "mixes"  # a source whose partitions only a single task reads one after the other

# It keeps its tasks, and so do those before it that could reorder its rows.
UNDECLARED: Final = "undeclared"  # a user's class, whose attributes may depend on all rows and on their order
ACTS: Final = "acts"  # a function whose side effects may depend on the order
ORDERED: Final = "ordered"  # its results depend on which row comes first or last

# It keeps its tasks.
ONE_PARTITION: Final = "one partition"  # a source that a single task reads
FOLLOWED: Final = "followed"  # followed files, where a task that waits for one holds back the watermark
QUEUE: Final = "queue"  # a source whose server may deal the messages of one key to different tasks
ONE_WRITER: Final = "one writer"  # a sink whose tasks would compete for one table or server

DIVISIBLE: Final = (DIVIDES, BY_KEY, MIXES)


class _Omitted(int):
    """The type of `OMITTED`."""


OMITTED: Final[int] = _Omitted(1)  # the default of `parallelism=`: one task, which `-p` may raise, unlike a user's 1


def drop_omitted(parallelism: int | None) -> int | None:
    """Return the `parallelism` that the code has given, or None if it has given none."""
    return None if isinstance(parallelism, _Omitted) else parallelism


def is_users(instance: object) -> bool:
    """Whether it is an instance of a user's class."""
    return type(instance).__module__.partition(".")[0] not in ("rainband", "builtins")


def is_marked_divisible(code: object) -> bool:
    """Whether the user has set `divisible = True` on an object, a class or a function. It runs none of their code."""
    return getattr_static(code, "divisible", False) is True
