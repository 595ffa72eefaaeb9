"""`rainband logs`: the output of a topology's workers in one stream, from local files or through Nimbus."""

from __future__ import annotations

import contextlib
import threading
from pathlib import Path
from typing import TYPE_CHECKING

import click

from rainband.cli import options
from rainband.cli.text.output import print_note, print_result
from rainband.errors import ClusterUnavailable, NotAllowed, TopologyNotFound, UsageError
from rainband.runtime.host.directories import runs_before, submission_order
from rainband.supervisor.logs.copier import Position, all_lines, next_lines

if TYPE_CHECKING:
    from rainband.cli.cluster_logs import ClusterLogs

POLL_S = 0.3
NIMBUS_POLL_S = 1.0


class Tail:
    """Reads new lines from the end of a log file, even after it has been rotated."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.label = f"{path.parent.name}/{path.stem}"
        self.position = Position()

    def last(self, count: int) -> list[str]:
        """The last `count` lines. The next `read` continues after them."""
        try:
            data, self.position = all_lines(self.path)
        except OSError:
            return []
        return split_lines(data)[-count:] if count else []

    def read(self) -> list[str]:
        """The next complete lines, or none if all have been read."""
        try:
            data, self.position = next_lines(self.path, self.position)
        except OSError:
            return []
        return split_lines(data)


def split_lines(data: bytes) -> list[str]:
    return data.decode(errors="replace").removesuffix("\n").split("\n") if data else []


def list_log_files(state: Path) -> list[Path]:
    return sorted([*state.glob("logs/*/worker-*.log"), *state.glob("*/logs/*/worker-*.log")])


def find_logs(state: Path, name: str) -> dict[str, list[Path]]:
    """The log files of each run of topology `name`, newest run last. If `name` is a topology id, of that run only.

    Finds the logs of all supervisors that keep their state in the directory `state`, or in one directly below it.
    """
    runs: dict[str, list[Path]] = {}
    for path in list_log_files(state):
        if submission_order(path.parent.name, name) is not None or path.parent.name == name:
            runs.setdefault(path.parent.name, []).append(path)
    return {run: runs[run] for run in sorted(runs, key=lambda run: submission_order(run, name) or (0, 0))}


def follow_cluster(logs: ClusterLogs) -> None:
    """Print new entries until Ctrl-C, also across a restart of Nimbus."""
    while True:
        threading.Event().wait(NIMBUS_POLL_S)
        try:
            logs.print_new()
        except ClusterUnavailable as error:
            print_note(f"{error.message}; retrying")


@click.command("logs")
@click.argument("name")
@click.option("-f", "--follow", is_flag=True, help="Keep printing new lines until Ctrl-C.")
@click.option("--lines", type=click.IntRange(0), default=20, show_default=True, help="Number of lines per worker.")
@click.option("--state", type=click.Path(), metavar="DIRECTORY", help="The supervisor's state directory (state.dir).")
@click.option("--component", default="", help="Leave out the lines that name other components.")
@options.nimbus_option
@options.settings_options
@options.json_option
@options.traceback_option
def logs_command(
    name: str,
    follow: bool,
    lines: int,
    state: str | None,
    component: str,
    seeds: tuple[str, ...],
    config_file: str | None,
    settings: tuple[str, ...],
    as_json: bool,
) -> None:
    """Show what the workers of topology NAME wrote to stdout and stderr.

    With --nimbus or --component, or if the settings name a Nimbus but no state directory with such logs, it reads from
    all hosts through Nimbus. Otherwise, it reads the files on this machine.

    Shows the newest run, and lists older ones. To see one of those, pass its topology id as NAME.
    """
    from rainband.cli.cluster_logs import ClusterLogs, describe_runs
    from rainband.cli.recall import recall
    from rainband.core.config.sources import expand_home

    if state and (seeds or component):
        raise UsageError("--state reads local files, but --nimbus and --component read through Nimbus", "Omit --state")
    config = options.load_config(config_file, settings, state_dir=state)
    here = recall() if "state.dir" not in config.explicit else None
    directory = expand_home(config["state.dir"] if here is None else here.state)
    runs = find_logs(directory, name)
    prefers_files = state or (runs and "state.dir" in config.explicit)
    if seeds or component or ("nimbus.seeds" in config.explicit and not prefers_files):
        try:
            with contextlib.closing(options.control_of(config, seeds)) as control:
                logs = ClusterLogs(control, name, component, as_json)
                logs.print_new(lines)
                if follow:
                    follow_cluster(logs)
            return
        except (ClusterUnavailable, NotAllowed, TopologyNotFound) as error:
            if seeds or component or not runs:
                raise
            print_note(f"{error.message}; showing the files in {directory}")
    if not runs:
        what = f"there are no logs for topology {name!r} in {directory}"
        raise TopologyNotFound(
            what, "Specify the supervisor's state directory with --state, or a cluster with --nimbus"
        )

    def print_line(tail: Tail, line: str) -> None:
        print_result(as_json, {"worker": tail.label, "line": line}, f"{tail.label}: {line.rstrip(chr(13))}")

    *_, newest = runs
    if older := runs_before([path.parent.name for path in list_log_files(directory)], newest):
        print_note(describe_runs(newest, older))
    tails = {path: Tail(path) for path in runs[newest]}
    for tail in tails.values():
        for line in tail.last(lines):
            print_line(tail, line)
    while follow:
        for path in next(reversed(find_logs(directory, name).values()), []):
            tails.setdefault(path, Tail(path))
        new_lines = [(tail, line) for tail in tails.values() for line in tail.read()]
        for tail, line in new_lines:
            print_line(tail, line)
        if not new_lines:
            threading.Event().wait(POLL_S)
