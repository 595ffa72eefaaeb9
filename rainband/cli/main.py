"""The entry point of the command line. It finds the command, runs it, and turns the result into an exit code."""

from __future__ import annotations

import contextlib
import importlib
import sys
from collections.abc import Iterator, Sequence
from typing import Any

import click

from rainband.cli.output import print_error, print_note
from rainband.errors import RainbandError, UsageError, did_you_mean

# name -> (module, description). `--help` lists the commands in this order.
COMMANDS = {
    "demo": ("demo", "Count the words of Python's standard library on a new cluster, and check the result."),
    "local": ("local", "Run a topology in this process, until it is drained or you press Ctrl-C."),
    "sql": ("sql", "Run a SQL query over files or streams in this process, and print its rows."),
    "up": ("daemons", "Start a whole cluster on this machine; Ctrl-C stops it."),
    "submit": ("submit", "Run a topology on the cluster."),
    "export": ("export", "Pack a topology without state for a Storm cluster."),
    "versions": ("versions", "Show the versions of a topology that are kept."),
    "rollback": ("versions", "Undo a deploy: run an earlier version of a topology again."),
    "list": ("topologies", "Show the topologies of the cluster."),
    "health": ("health", "Say whether a topology is healthy, degraded or failing, also as the exit code."),
    "monitor": ("monitor", "Show every second what a topology does."),
    "top": ("top", "Show a topology live in the terminal."),
    "ui": ("ui", "Serve the web page and the REST API of the cluster."),
    "edit": ("edit", "Draw SQL flows in the browser, see their rows at each step, and deploy them."),
    "errors": ("monitor", "Show the errors of a topology's components."),
    "dead-letters": ("dead_letters", "List the rows that a topology has given up, or replay them."),
    "logs": ("logs", "Show the output of a topology's workers on this machine."),
    "tap": ("tap", "Show the tuples of a component, live."),
    "trace": ("trace", "Show the rows that have been pending the longest, and what they wait for."),
    "probe": ("probe", "Send a marker through a topology: the latency of each path, or where it is stuck."),
    "profile": ("profile", "Show on which lines the components of a topology spend their time."),
    "stacks": ("monitor", "Show where the workers of a topology are in their code."),
    "loglevel": ("loglevel", "Let a topology's workers log more, or less, for a limited time."),
    "activate": ("topologies", "Let the spouts of a topology continue."),
    "deactivate": ("topologies", "Pause the spouts of a topology."),
    "rebalance": ("topologies", "Change the workers or executors of a running topology."),
    "chaos": ("chaos", "Kill workers of a running topology on purpose, and watch it recover."),
    "state": ("state", "Show the state that a bolt has for a key, or for all keys."),
    "checkpoints": ("savepoints", "Show the latest checkpoints of a topology."),
    "savepoint": ("savepoints", "Write the whole state of a topology to a file."),
    "backup": ("backups", "Write all topologies of the cluster, with their code and state, to a file."),
    "restore": ("backups", "Start the topologies of a backup on a new cluster."),
    "kill": ("topologies", "Stop a topology and remove it."),
    "drpc": ("drpc", "Serve the functions that topologies compute, over HTTP."),
    "drpc-client": ("drpc", "Call such a function, and print its result."),
    "nimbus": ("daemons", "Run the master of a cluster."),
    "supervisor": ("daemons", "Run this machine's workers for a cluster."),
    "drain": ("drain", "Move all tasks and their state away from a supervisor, so that it can leave."),
    "keygen": ("keygen", "Create the key that a cluster of several machines needs."),
    "token": ("token", "Create the tokens that open the web page from other machines."),
    "config": ("config", "Show every setting, its default and its meaning."),
    "doctor": ("doctor", "Check this machine: versions, ports, disk, the build."),
}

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
        module = importlib.import_module(f"rainband.cli.{COMMANDS[cmd_name][0]}")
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
        with formatter.section("Commands"):
            formatter.write_dl([(name, text) for name, (_, text) in COMMANDS.items()])


@click.group(cls=Commands, invoke_without_command=True, context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--version", is_flag=True, help="Show the version and whether it is compiled.")
@click.pass_context
def rainband(ctx: click.Context, version: bool) -> None:
    """Storm for Python: run topologies of spouts and bolts, here or on a cluster, without losing a tuple."""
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
