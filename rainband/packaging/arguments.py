"""Binds the words after `--` on the command line to the parameters of a topology's function."""

from __future__ import annotations

import logging
import re
from collections import deque
from collections.abc import Sequence
from inspect import BoundArguments, Parameter, Signature, formatannotation

from rainband.errors import UsageError, did_you_mean

BOOLEANS = dict.fromkeys(("true", "yes", "on", "1"), True) | dict.fromkeys(("false", "no", "off", "0", ""), False)
POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD, Parameter.VAR_POSITIONAL)
NAMEABLE = (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)

log = logging.getLogger("rainband.arguments")


def bind_words(signature: Signature, words: Sequence[str], shown: str) -> BoundArguments:
    """Words fill the parameters in order, or name one: `limit=3`, `--limit 3`. Messages call the function `shown`.

    Raises UsageError for a bad value, and TypeError if there are too many or too few.
    """
    parameters = signature.parameters
    names = [name for name, parameter in parameters.items() if parameter.kind in NAMEABLE]
    positional: list[object] = []
    named: dict[str, object] = {}
    unfilled = [parameter for parameter in parameters.values() if parameter.kind in POSITIONAL]
    remaining = deque(words)
    while remaining:
        word = remaining.popleft()
        head, equals, text = word.partition("=")
        name = head.removeprefix("--").replace("-", "_") if equals or head.startswith("--") else ""
        # Any word is a valid string, so it cannot be taken for a name until another argument has been named.
        is_verbatim = bool(unfilled) and _takes_text(unfilled[0]) and not named
        if name in names and not is_verbatim:
            if name in named or name in list(parameters)[: len(positional)]:
                raise UsageError(f"'{name}' of {shown} is given twice", "Remove one of the values")
            if not equals:
                text = _take_value(parameters[name], remaining, shown)
            named[name] = _convert(parameters[name], text, shown)
            unfilled = [parameter for parameter in unfilled if parameter.name != name]
            continue
        if name and (not unfilled or (named and word.startswith("--"))):
            raise UsageError(f"{shown} has no parameter '{name}'", did_you_mean(name, names))
        if not unfilled:
            raise TypeError("too many arguments")
        parameter = unfilled[0] if unfilled[0].kind is Parameter.VAR_POSITIONAL else unfilled.pop(0)
        if name in names and parameter.name in names:
            what = f"the argument that names '{name}' is passed as text to '{parameter.name}' of {shown}"
            example = f"def topology(*, {parameter.name}: str)"
            log.warning("warning: %s. To pass arguments by name, make them keyword-only: %s", what, example)
        value = _convert(parameter, word, shown, did_you_mean(name, names))
        if named and parameter.name in names:
            named[parameter.name] = value
        else:
            positional.append(value)
    return signature.bind(*positional, **named)


def describe_usage(signature: Signature) -> str:
    """Return the words that a function takes, such as `-- PATH [limit=VALUE]`."""
    words = []
    for name, parameter in signature.parameters.items():
        if parameter.kind is not Parameter.VAR_KEYWORD:
            word = f"{name}=VALUE" if parameter.kind is Parameter.KEYWORD_ONLY else name.upper()
            words.append(word if parameter.default is Parameter.empty else f"[{word}]")
    return " ".join(["--", *words]) if words else ""


def _types_of(parameter: Parameter) -> set[str]:
    """The type names in an annotation, which may be a string. `int | None` counts as `int`."""
    if parameter.annotation is Parameter.empty:
        return {"bool"} if isinstance(parameter.default, bool) else {"str"}
    return set(re.findall(r"\w+", formatannotation(parameter.annotation))) - {"typing", "Optional", "Union", "None"}


def _takes_text(parameter: Parameter) -> bool:
    return parameter.kind is Parameter.VAR_POSITIONAL or bool(_types_of(parameter) & {"str", "Any", "object"})


def _take_value(parameter: Parameter, remaining: deque[str], shown: str) -> str:
    """The word after `--name`. A flag for a bool needs none."""
    has_value = bool(remaining) and not remaining[0].startswith("--") and "=" not in remaining[0]
    if _types_of(parameter) == {"bool"} and not has_value:
        return "true"
    if not remaining:
        raise UsageError(f"'{parameter.name}' of {shown} has no value", f"Write --{parameter.name} VALUE")
    return remaining.popleft()


def _convert(parameter: Parameter, text: str, shown: str, hint: str = "") -> object:
    types = _types_of(parameter)
    try:
        if types == {"bool"}:
            return BOOLEANS[text.lower()]
        if types == {"int"}:
            return int(text)
        return float(text) if types == {"float"} else text
    except KeyError, ValueError:
        fix = hint or ("Use true or false" if types == {"bool"} else "Give the values in order, or as NAME=VALUE")
        raise UsageError(f"'{parameter.name}' of {shown} must be of type {types.pop()}, not {text!r}", fix) from None
