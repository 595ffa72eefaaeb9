"""Prepares the process of a command that keeps running: its log, and its limit on open files."""

from __future__ import annotations

import resource
from typing import TYPE_CHECKING

import click

if TYPE_CHECKING:
    from rainband.core.config.settings import Config

OPEN_FILES_MIN = 1024


def log_to_stderr(verbose: bool, config: Config | None = None) -> None:
    """Send the log to stderr, with time stamps. A daemon gives its `config`, and then never waits for the reader."""
    import logging

    from rainband.core.logs import lines, output

    if config is None:
        handler = logging.StreamHandler()
        handler.setFormatter(lines.TextFormat())
        handler.addFilter(lambda record: record.name != lines.USER_ERRORS)  # commands print their own summary
        logging.basicConfig(level=logging.DEBUG if verbose else logging.INFO, handlers=[handler])
    else:
        output.start_logging(config, verbose)
        # The error that ends a daemon must come after its log.
        click.get_current_context().call_on_close(output.own_output().wait)
    logging.getLogger("kazoo").setLevel(logging.WARNING)


def raise_open_file_limit() -> None:
    """Raise a low soft limit, such as the 256 of macOS, as far as the hard limit allows. Workers inherit it."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = OPEN_FILES_MIN if hard == resource.RLIM_INFINITY else min(OPEN_FILES_MIN, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
