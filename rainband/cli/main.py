"""The entry point of the command line. It finds the command, runs it, and turns the result into an exit code."""

from __future__ import annotations

import contextlib
import importlib
import sys
from collections.abc import Iterator, Sequence
from typing import Any

import click

from rainband.cli.local.closed_output import discard_output
from rainband.cli.text.output import print_error, print_note
from rainband.errors import RainbandError, UsageError, did_you_mean

# The sections of `--help`. Each maps the name of a command to its module and its description.
SECTIONS = {
    "Develop": {
        "demo": ("demo", "Count the words of Python's standard library on a new cluster, and check the result."),
        "local": ("local", "Run a topology in this process, until it has finished or you press Ctrl-C."),
        "sql": ("sql", "Run a SQL query over files or streams in this process, and print its rows."),
        "edit": ("edit", "Build SQL flows in the browser, preview each step, and deploy them."),
        "up": ("daemons", "Start a whole cluster on this machine; Ctrl-C stops it."),
    },
    "Deploy": {
        "submit": ("submit", "Run a topology on the cluster."),
        "versions": ("versions", "List the versions of a topology that you can roll back to."),
        "rollback": ("versions", "Undo a deploy: run an earlier version of a topology again."),
        "rebalance": ("topologies", "Change the workers or executors of a running topology."),
        "activate": ("topologies", "Resume a topology's spouts."),
        "deactivate": ("topologies", "Pause a topology's spouts."),
        "kill": ("topologies", "Stop a topology and remove it."),
        "download": ("download", "Save the code that a topology was submitted with."),
        "export": ("export", "Package a stateless topology for a Storm cluster."),
    },
    "Inspect": {
        "list": ("topologies", "List the topologies on the cluster."),
        "health": ("health", "Check whether a topology is healthy, degraded or failing. Sets the exit code."),
        "monitor": ("monitor", "Print a topology's rates and latencies every second."),
        "top": ("top", "Show a topology live in the terminal."),
        "ui": ("ui", "Serve the cluster's web UI and REST API."),
        "errors": ("monitor", "Show the errors of a topology's components."),
        "events": ("events", "Show a topology's timeline: deploys, crashes, lost hosts and new errors."),
        "dead-letters": ("dead_letters", "List or replay a topology's dead letters and late rows."),
        "logs": ("logs", "Show the output of a topology's workers."),
        "state": ("state", "Show a bolt's state for one key, or for all keys."),
        "checkpoints": ("savepoints", "Show the latest checkpoints of a topology."),
        "tap": ("tap", "Show the tuples of a component, live."),
        "trace": ("trace", "Show the oldest pending rows, and what they are waiting for."),
        "probe": ("probe", "Send a marker through a topology, to time each path or find where it is stuck."),
        "profile": ("profile", "Show which lines of a topology's code take the most time."),
        "stacks": ("monitor", "Print the Python stacks of a topology's workers."),
        "loglevel": ("loglevel", "Change the log level of a topology's workers for a limited time."),
        "drpc-client": ("drpc", "Call a DRPC function, and print its result."),
    },
    "Administer": {
        "nimbus": ("daemons", "Run Nimbus, the master of a cluster."),
        "supervisor": ("daemons", "Run a supervisor, which manages this machine's workers."),
        "staged": ("staged", "List, commit or discard the rows that are staged for an Iceberg or Delta table."),
        "drpc": ("drpc", "Serve topologies as functions over HTTP."),
        "drain": ("drain", "Move all tasks and their state off a supervisor."),
        "savepoint": ("savepoints", "Write the whole state of a topology to a file."),
        "backup": ("backups", "Write all topologies of the cluster, with their code and state, to a file."),
        "restore": ("backups", "Start the topologies of a backup on a new cluster."),
        "keygen": ("keygen", "Create the key that a cluster of several machines needs."),
        "token": ("token", "Manage the access tokens of the web UI and the REST API."),
        "chaos": ("chaos", "Kill workers of a running topology on purpose, and watch it recover."),
        "config": ("config", "List all settings, with their defaults and meanings."),
        "doctor": ("doctor", "Check this machine: versions, ports, disk, the build."),
    },
}
COMMANDS = {name: command for section in SECTIONS.values() for name, command in section.items()}

FIRST_STEPS = """\
rainband {version} ({built}). To begin, type one of these:

  rainband demo           count 31 MB of text on a cluster of processes, and check the result
  rainband up             start a cluster on this machine
  rainband --help         list all commands
"""


class OutputClosed(Exception):
    """The program that reads our output has closed it. (Click would turn a BrokenPipeError into exit code 1.)"""


@contextlib.contextmanager
def closed_output_raises() -> Iterator[None]:
    try:
        yield
    except BrokenPipeError:
        raise OutputClosed from None


class Commands(click.Group):
    """Commands that are listed in a table and imported only when they run."""

    def make_context(self, *args: Any, **more: Any) -> click.Context:
        with closed_output_raises():
            return super().make_context(*args, **more)

    def invoke(self, ctx: click.Context) -> Any:
        with closed_output_raises():
            return super().invoke(ctx)

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in COMMANDS:
            return None
        module = importlib.import_module(f"rainband.cli.commands.{COMMANDS[cmd_name][0]}")
        command: click.Command = getattr(module, f"{cmd_name.replace('-', '_')}_command")
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args and args[0] not in COMMANDS and not args[0].startswith("-"):
            fix = did_you_mean(args[0], COMMANDS) or "See: rainband --help"
            raise UsageError(f"there is no command {args[0]!r}", fix)
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        width = max(map(len, COMMANDS))
        for title, section in SECTIONS.items():
            with formatter.section(title):
                formatter.write_dl([(name.ljust(width), text) for name, (_, text) in section.items()])


@click.group(cls=Commands, invoke_without_command=True, context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--version", is_flag=True, help="Show the version and whether it is compiled.")
@click.pass_context
def rainband(ctx: click.Context, version: bool) -> None:
    """Run stream processing jobs, written in Python or SQL, here or on a cluster."""
    from rainband.build import VERSION, describe

    if version:
        click.echo(f"rainband {VERSION} ({describe()}), Python {sys.version.split()[0]}")
        ctx.exit()
    elif ctx.invoked_subcommand is None:
        click.echo(FIRST_STEPS.format(version=VERSION, built=describe()), nl=False)


def check_text(argv: Sequence[str]) -> None:
    """Raises UsageError if an argument is not valid text, because messages and files could not contain it."""
    for text in argv:
        if text.encode("utf-8", "replace").decode() != text:
            shown = text.encode("utf-8", "backslashreplace").decode()
            raise UsageError(f"the argument '{shown[:80]}' is not UTF-8 text", "Use UTF-8; check LANG")


def run(argv: Sequence[str]) -> int:
    """Run one command and return its exit code. Never raises."""
    before_dashes = list(argv)[: list(argv).index("--")] if "--" in argv else list(argv)
    as_json = "--json" in before_dashes
    verbose = "-v" in before_dashes or "--verbose" in before_dashes
    try:
        check_text(before_dashes)
        code = rainband.main(args=list(argv), prog_name="rainband", standalone_mode=False)
        discard_output()  # or a failed flush would replace the exit code
        sys.stdout.flush()
        return code if isinstance(code, int) else 0
    except (KeyboardInterrupt, click.Abort):
        return 130
    except (BrokenPipeError, OutputClosed):
        return 0  # the reader, such as `head`, has seen enough: that is not an error
    except click.exceptions.NoArgsIsHelpError as error:
        print_note(error.format_message())
        return 2
    except click.UsageError as error:
        message = error.format_message().rstrip(".")
        more = f"See: {error.ctx.command_path} --help" if error.ctx and not message.endswith("?") else ""
        return print_error(UsageError(message, more), as_json)
    except click.ClickException as error:
        return print_error(RainbandError(error.format_message().rstrip(".")), as_json)
    except Exception as error:
        return print_error(error, as_json, with_traceback=verbose)
