"""`rainband staged`: list, commit or discard the rows that sinks have staged for an Iceberg or Delta table."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import click

from rainband.cli import options
from rainband.cli.text.output import format_table, print_json, print_note, print_text
from rainband.core.config.text import decode_text
from rainband.errors import UsageError

if TYPE_CHECKING:
    from rainband.connectors.lake.sink.sinks import LakeSink


@click.command("staged")
@click.argument("table")
@click.option("--url", default="", metavar="URI", help="The URI of the Iceberg catalog.")
@click.option("--catalog", metavar="NAME", help="The name of the Iceberg catalog (default: default).")
@click.option("--setting", "settings", multiple=True, metavar="NAME=VALUE", help="One of the sink's settings.")
@click.option(
    "--settings-file", type=click.File("rb"), help="Additional settings, one per line, as in the sink's secret."
)
@click.option("--rows", "shows_rows", is_flag=True, help="Print the rows as JSON lines.")
@click.option("--commit", is_flag=True, help="Commit the rows to the table.")
@click.option("--discard", is_flag=True, help="Delete the rows, so that they never reach the table.")
@options.yes_option
@options.json_option
@options.traceback_option
def staged_command(
    table: str,
    url: str,
    catalog: str | None,
    settings: tuple[str, ...],
    settings_file: Any,
    shows_rows: bool,
    commit: bool,
    discard: bool,
    yes: bool,
    as_json: bool,
) -> None:
    """List the rows that are staged for TABLE but not committed. This needs no cluster.

    TABLE is the path of a Delta table or, with --url or --catalog, the name of an Iceberg table. Rows stay staged when
    a topology ends before its last commit has succeeded. The next sink on the table commits them.
    """
    if shows_rows + commit + discard > 1:
        raise UsageError("--rows, --commit and --discard are mutually exclusive", "Give one of them")
    text = decode_text(settings_file.read()) if settings_file else ""
    from_file = [line for line in text.splitlines() if "=" in line]
    sink = sink_for(table, url, catalog, [*from_file, *settings])
    if shows_rows:
        print_rows(sink)
        return
    counts = {str(batch): len(rows) for batch, rows in sink.staged_batches()}
    total = sum(counts.values())
    summary = f"{total:,} staged {'row' if total == 1 else 'rows'} of {table}"
    done = ""
    warnings = list(sink.commit_staged()) if commit else []
    if commit:
        for warning in warnings:
            print_note(warning)
        done = "committed"
    elif discard and counts:
        if not yes and not sys.stdin.isatty():
            raise UsageError(f"this would discard {summary} permanently", "Add --yes")
        if yes or click.confirm(f"Discard {summary} permanently?", err=True):
            sink.discard_staged(list(counts))
            done = "discarded"
    if as_json:
        batches = [{"batch": name, "rows": rows} for name, rows in counts.items()]
        print_json({"table": table, "batches": batches, "done": done, "warnings": warnings})
    elif not counts:
        print_text(f"no rows are staged for {table}")
    elif done:
        print_text(f"{done} {summary}")
    else:
        print_text(format_table(list(counts.items()), ["batch", "rows"]))


def sink_for(table: str, url: str, catalog: str | None, lines: Sequence[str]) -> LakeSink:
    from rainband.sinks import DeltaSink, IcebergSink

    pairs = [line.partition("=") for line in lines]
    if not all(equals for _, equals, _ in pairs):  # the text is not quoted, because it may be a password
        raise UsageError("a --setting has no value", "Write --setting NAME=VALUE")
    settings = {name.strip(): value.strip() for name, _, value in pairs}
    if url or catalog or "uri" in settings:
        return IcebergSink(table, url=url, catalog=catalog or "default", settings=settings)
    return DeltaSink(table, settings=settings)


def print_rows(sink: LakeSink) -> None:
    from rainband.formats import text_of

    for _, rows in sink.staged_batches():
        for part in rows.to_batches(1000):
            for row in part.to_pylist():
                print_text(text_of(row))
