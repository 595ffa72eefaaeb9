"""`rainband loglevel`: more lines in the logs, for a limited time and without a restart."""

from __future__ import annotations

from typing import TYPE_CHECKING, get_args

import click

from rainband.cli import options
from rainband.cli.text.output import parse_duration, print_result
from rainband.cli.text.phrases import count
from rainband.errors import NotReached
from rainband.records.questions import LogLevel

if TYPE_CHECKING:
    from rainband.client.client import Client


@click.command("loglevel")
@click.argument("name")
@click.argument("level", type=click.Choice(get_args(LogLevel), case_sensitive=False))
@click.option("--for", "duration", metavar="TIME", default="10m", show_default=True, help="How long the change lasts.")
@click.option("--logger", default="", help="Only this logger and those below it, such as myapp.parse (default: all).")
@options.cluster_options
@options.json_option
@options.traceback_option
def loglevel_command(name: str, level: LogLevel, duration: str, logger: str, client: Client, as_json: bool) -> None:
    """Change the log level of the workers of topology NAME for a limited time.

    This applies to messages that your code logs with Python's logging module, also in workers that restart in the
    meantime. `--for 0` restores the old level immediately.
    """
    seconds = parse_duration(duration)
    found = client.topology(name).set_log_level(level, seconds, logger)
    if not found:
        effect = f"within {duration} get the level {level}" if seconds else "later have their usual level"
        fix = f"Those that start {effect}. See: rainband monitor {name}"
        raise NotReached(f"no worker of {name} has responded", fix)
    levels = ", ".join(sorted(set(found.values())))
    until = f"for {duration}" if seconds else "again"
    text = f"{count(len(found), 'worker')} of {name}: {logger or 'all loggers'} at {levels} {until}"
    print_result(as_json, {"name": name, "logger": logger, "seconds": seconds, "levels": found}, text)
