"""Changes the log levels of a worker process for a limited time."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import dataclass

from rainband.records.placement import LogLevelOverride
from rainband.records.questions import CurrentLogLevel, SetLogLevel


class OrderedLevel(int):
    """A level that `loglevel` has set. Its identity tells it from the same level set by user code."""


@dataclass(slots=True)
class ChangedLogger:
    """A logger that has `level` in place of its `usual` one, `until` a monotonic time."""

    level: OrderedLevel
    usual: int
    until: float


class LogLevels:
    """The changed loggers by name. The name of the root is ''."""

    def __init__(self) -> None:
        self._changed: dict[str, ChangedLogger] = {}
        self._applied_tokens: set[str] = set()

    def set(self, order: SetLogLevel, now: float) -> CurrentLogLevel:
        """Change the level of a logger. An order for 0 seconds restores the original level."""
        self._apply(order.token, order.logger, order.level, now + order.for_s)
        self.enforce(now)
        return CurrentLogLevel(order.token, logging.getLevelName(logging.getLogger(order.logger).level))

    def follow(self, overrides: Mapping[str, LogLevelOverride], now: float, wall: float) -> None:
        """Apply the orders in an assignment that this process has missed, for the rest of their time."""
        for name, override in overrides.items():
            if override.token not in self._applied_tokens:
                self._apply(override.token, name, override.level, now + override.until - wall)
        self.enforce(now)

    def enforce(self, now: float) -> None:
        """Restore the loggers whose time is over, and keep the others at their level."""
        for name, changed in list(self._changed.items()):
            logger = logging.getLogger(name)
            if logger.level is not changed.level:  # user code has set it since, as it does on import after a restart
                changed.usual = logger.level
                logger.setLevel(changed.level)
            if now >= changed.until:
                logger.setLevel(changed.usual)
                del self._changed[name]

    def _apply(self, token: str, name: str, level: str, until: float) -> None:
        logger = logging.getLogger(name)
        usual = self._changed[name].usual if name in self._changed else logger.level
        ordered = OrderedLevel(logging.getLevelNamesMapping()[level])
        logger.setLevel(ordered)
        self._changed[name] = ChangedLogger(ordered, usual, until)
        self._applied_tokens.add(token)
