"""Marks the errors with which built-in steps reject a value, so that the worker does not retry them."""

from __future__ import annotations

from functools import cache
from typing import Any

VALUE_ERRORS = (TypeError, ValueError, LookupError, AttributeError, ArithmeticError)


class BadValue(Exception):
    """A second base class of such an error. To the user it remains the TypeError or KeyError that Python raises."""

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self).__bases__[0], self.args


@cache
def _marked_class(kind: type) -> Any:
    return type(kind.__name__, (kind, BadValue), {"__module__": kind.__module__})


def bad_value(error: Exception) -> Exception:
    """The same error as a BadValue."""
    kind: type = type(error)
    try:
        marked: Exception = _marked_class(kind)(*error.args)
    except TypeError:  # a library's class may be final, or take other arguments
        marked = _marked_class(ValueError)(str(error))
    vars(marked).update(vars(error))
    if isinstance(error, AttributeError) and isinstance(marked, AttributeError):
        marked.name, marked.obj = error.name, error.obj
    return marked


def raise_if_bad_value(error: Exception) -> None:
    """In an `except` block: raise the error as a BadValue, unless it comes from Python code that the step has called.

    Such code is the user's, and may have failed because of a service.
    """
    trace = error.__traceback__
    if isinstance(error, VALUE_ERRORS) and (trace is None or trace.tb_next is None):
        raise bad_value(error) from None
