"""Keeps the worker's own lines in its log, however user code configures `logging`."""

from __future__ import annotations

import logging
import sys

FORMAT = "%(asctime)s %(levelname)s %(name)s: %(message)s"


class OwnLog:
    """Sends all loggers to stderr, until user code decides otherwise for its own."""

    def __init__(self) -> None:
        self._handler = logging.StreamHandler()
        logging.basicConfig(level=logging.INFO, format=FORMAT, handlers=[self._handler])

    def repair(self) -> None:
        """`dictConfig` and `fileConfig` disable all loggers that they do not name, and replace the root's handlers."""
        root, own = logging.getLogger(), logging.getLogger("rainband")
        for name, logger in list(root.manager.loggerDict.items()):
            if name.partition(".")[0] == "rainband" and isinstance(logger, logging.Logger):
                logger.disabled = False
        if self._handler in root.handlers:
            return
        own.addHandler(self._handler)
        if own.level == logging.NOTSET:
            own.setLevel(logging.INFO)
        # The user's handlers get our lines too, unless they would write them into the same log a second time.
        own.propagate = all(getattr(one, "stream", None) not in (sys.stdout, sys.stderr) for one in root.handlers)
