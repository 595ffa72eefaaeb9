"""Checked settings. `options` has the table of all keys.

A value is checked wherever it enters: in the builder, a file, the environment, the command line, and Nimbus. If a key
is unknown, or a value has the wrong type or is out of range, the error names the key, the value and what is allowed.
Users keep their own settings under the single key `app`.
"""

from __future__ import annotations

import copy
import math
from collections.abc import Iterator, Mapping
from datetime import timedelta
from types import MappingProxyType
from typing import Any

from rainband.core.config.options import APP, COMPONENT, DAEMON, DEFAULTS, OPTIONS, TOPOLOGY, Option
from rainband.core.config.resources import (
    are_amounts,
)
from rainband.core.durations import in_seconds
from rainband.errors import InvalidConfig, did_you_mean

APP_DEPTH_MAX = 32
APP_NODES_MAX = 100_000
NAMED_MAX = 10
PER_SECOND = {"seconds": 1, "milliseconds": 1000}  # the units of the settings that take a timedelta


class Config(Mapping[str, Any]):
    """An immutable mapping of settings. Every known key has a value; `explicit` contains only those that were set.

    A Config copies all values, so a task can modify what it reads from `app` without affecting other tasks.
    """

    __slots__ = ("_values", "explicit")

    def __init__(self, values: Mapping[str, object] | None = None) -> None:
        """`values` overrides the defaults. Raises InvalidConfig if a key is unknown or a value is not allowed."""
        self.explicit: Mapping[str, Any] = MappingProxyType(validated(values or {}))
        self._values = {**DEFAULTS, **self.explicit}
        self._values[APP] = copy.deepcopy(self._values[APP])

    @staticmethod
    def layer(*layers: Mapping[str, object]) -> Config:
        """Combine `layers`. Later ones take precedence, and `app` is merged key by key. Raises InvalidConfig."""
        merged: dict[str, object] = {}
        for values in layers:
            checked = validated(values)
            app = checked.pop(APP, None)
            merged.update(checked)
            if app is not None:
                earlier = merged.get(APP, {})
                assert isinstance(earlier, dict)
                merged[APP] = {**earlier, **app}
        return Config(merged)

    @property
    def app(self) -> dict[str, Any]:
        """The user's own settings."""
        app: dict[str, Any] = self._values[APP]
        return app

    def plain(self) -> dict[str, Any]:
        """The explicitly set values only, sorted by key, as plain serializable values."""
        return {key: copy.deepcopy(self.explicit[key]) for key in sorted(self.explicit)}

    def __getitem__(self, key: str) -> Any:
        try:
            return self._values[key]
        except KeyError:
            hint = "Read your own settings from config.app" if is_app_key(key) else did_you_mean(key, OPTIONS)
            raise KeyError(f"there is no config key '{key}'. {hint}".rstrip()) from None

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)

    def __repr__(self) -> str:
        return f"Config({dict(self.explicit)!r})"

    def __reduce__(self) -> tuple[object, ...]:
        return (Config, (dict(self.explicit),))


def validated(values: Mapping[str, object], *, where: str = "", scope: str | None = None) -> dict[str, Any]:
    """Check settings and convert them to their normal form: lists become tuples, and `float` settings become floats.

    Error messages name `where` the settings come from. `scope` "topology" rejects settings of daemons, and "component"
    also those of a whole topology. Raises InvalidConfig.
    """
    if not isinstance(values, Mapping):
        raise InvalidConfig(
            f"config must be a mapping of keys to values, not {type(values).__name__}{in_source(where)}"
        )
    if any(map(is_app_key, values)):
        values = _nested_app(values, where)
    unknown: list[object] = [key for key in values if key not in OPTIONS]
    if unknown:
        raise _unknown(unknown, where)
    result = {}
    for key, value in values.items():
        option = find_option(key, where)
        if scope in (TOPOLOGY, COMPONENT) and option.scope == DAEMON:
            raise InvalidConfig(
                f"'{key}' is a daemon setting, not a topology setting{in_source(where)}",
                "Put it in the cluster's --config file",
            )
        if scope == COMPONENT and option.scope != COMPONENT:
            raise InvalidConfig(
                f"'{key}' is a topology setting, not a component setting{in_source(where)}",
                "Pass it to TopologyBuilder",
            )
        result[key] = check_value(option, value, where)
    return result


def find_option(key: object, where: str = "") -> Option:
    """The option of that name. Raises InvalidConfig, which suggests a similar name if there is one."""
    option = OPTIONS.get(key) if isinstance(key, str) else None
    if option is None:
        raise _unknown([key], where)
    return option


def _unknown(keys: list[object], where: str) -> InvalidConfig:
    """One error for all unknown keys, each with a similar key that the user may have meant."""
    hints = [did_you_mean(key, OPTIONS) for key in keys]
    fix = "" if all(hints) else "Put your own settings under 'app'"
    if len(keys) == 1:
        return InvalidConfig(f"unknown config key {keys[0]!r}{in_source(where)}", hints[0] or fix)
    named = [f"{key!r}" + (f" (d{hint[1:]})" if hint else "") for key, hint in zip(keys, hints, strict=True)]
    named[NAMED_MAX:] = [f"{len(keys) - NAMED_MAX} more"] if len(keys) > NAMED_MAX else []
    return InvalidConfig(f"unknown config keys {', '.join(named)}{in_source(where)}", fix)


def check_value(option: Option, value: object, where: str = "") -> Any:
    """Convert `value` to the option's type. Raises InvalidConfig with the key, the value and what is allowed."""
    if value is None and option.allows_none:
        return None
    if isinstance(value, timedelta) and option.unit in PER_SECOND:
        value = in_seconds(value * PER_SECOND[option.unit])
    if option.kind == "dict":
        if isinstance(value, Mapping):
            return _plain(value, option.name, where, 0, [0])
    elif option.kind == "amounts":
        if are_amounts(value):
            return {name: float(amount) for name, amount in sorted(value.items())}
    elif option.kind in ("ints", "strs"):
        if isinstance(value, (list, tuple)) and all(_fits(option, option.kind[:-1], item) for item in value):
            return tuple(value)
    elif _fits(option, option.kind, value):
        return float(value) if option.kind == "float" and isinstance(value, int) else value
    shown = repr(value) if len(repr(value)) <= 80 else repr(value)[:77] + "..."
    raise InvalidConfig(f"'{option.name}' cannot be {shown}{in_source(where)}", f"Use {option.allowed()}")


def _fits(option: Option, kind: str, value: object) -> bool:
    if kind == "bool":
        return isinstance(value, bool)
    if kind == "str":
        return isinstance(value, str) and "\0" not in value and _chosen(value, option.choices)
    if isinstance(value, bool) or not isinstance(value, int if kind == "int" else (int, float)):
        return False
    if isinstance(value, float) and not math.isfinite(value):
        return False
    return (option.low is None or value >= option.low) and (option.high is None or value <= option.high)


def _chosen(value: str, choices: tuple[str, ...]) -> bool:
    """Whether the value is one of `choices`. One such as 'zookeeper://HOST' allows every value with that scheme."""
    schemes = tuple([choice[: choice.index("://") + 3] for choice in choices if "://" in choice])
    return not choices or value in choices or value.startswith(schemes)


def _plain(value: object, path: str, where: str, depth: int, seen: list[int]) -> Any:
    """Copy a value that consists only of None, bool, int (64 bits), float, str, bytes, lists and mappings."""
    seen[0] += 1
    if depth > APP_DEPTH_MAX or seen[0] > APP_NODES_MAX:
        raise InvalidConfig(
            f"'{path}' is too deep or too large{in_source(where)}",
            f"The limits are {APP_DEPTH_MAX} levels and {APP_NODES_MAX:,} values",
        )
    if isinstance(value, Mapping):
        bad = [key for key in value if not isinstance(key, str)]
        if bad:
            raise InvalidConfig(f"'{path}' has the key {bad[0]!r}, which is not a string{in_source(where)}")
        return {key: _plain(item, f"{path}.{key}", where, depth + 1, seen) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_plain(item, f"{path}[{n}]", where, depth + 1, seen) for n, item in enumerate(value)]
    if value is None or type(value) in (bool, float, str, bytes):
        return value
    if type(value) is int and -(2**63) <= value < 2**64:
        return value
    raise InvalidConfig(
        f"'{path}' is {value!r:.80} of type {type(value).__name__}{in_source(where)}",
        "Use None, bool, 64-bit numbers, str, bytes, lists and mappings. Write paths and dates as strings",
    )


def in_source(where: str) -> str:
    return f" ({where})" if where else ""


def select_scopes(values: Mapping[str, Any], *scopes: str) -> dict[str, Any]:
    """Only the settings whose scope is one of `scopes`."""
    return {key: value for key, value in values.items() if find_option(key).scope in scopes}


def _nested_app(values: Mapping[str, object], where: str) -> dict[str, object]:
    """Convert keys such as `app.a.b` to nested mappings under `app`."""
    result = {key: value for key, value in values.items() if not is_app_key(key)}
    app: dict[str, Any] = {}
    nested = values.get(APP)
    if isinstance(nested, Mapping):
        app.update(copy.deepcopy(dict(nested)))
    for key in filter(is_app_key, values):
        place = app
        *path, last = key.split(".")[1:]
        for name in path:
            place = place.setdefault(name, {})
            if not isinstance(place, dict):
                raise InvalidConfig(f"'{key}' is inside a setting that is not a mapping{in_source(where)}")
        place[last] = values[key]
    return {**result, APP: app} if app else result


def is_app_key(key: object) -> bool:
    return isinstance(key, str) and key.startswith(APP + ".")
