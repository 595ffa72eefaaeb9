"""Each job by name: its two programs, its input files and its size."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from benchmarks.common_jobs.outputs import CSV, JSON, POSTGRES, PRINTED, REDIS, SQLITE, Output

PROGRAMS = Path(__file__).resolve().with_name("programs")
EVENTS = ("events.jsonl",)
PAID = ("events.jsonl", "payments.jsonl")
WITH_USERS = ("events.jsonl", "users.csv")
RESUMING = ("--bounded", "--state", "state")

Arguments = Sequence[str]  # of the Python interpreter


@dataclass(frozen=True)
class Job:
    """The program for rainband must write the same rows as the `reference`.

    A job is measured in microseconds per row, except in two cases, where its figure is the seconds of a run.
    A job without `rows` is only started. A job that `resumes` first runs on its rows, and then on a few new ones.
    """

    rainband: Arguments
    reference: Arguments
    rows: int = 0
    files: Sequence[str] = EVENTS
    output: Output | None = JSON
    has_bad_rows: bool = False
    resumes: bool = False


def command(*arguments: str) -> Arguments:
    return ["-m", "rainband", *arguments]


def stream(function: str, *options: str) -> Arguments:
    return command("local", f"{PROGRAMS}/on_streams.py:{function}", *options)


def classes(function: str, *options: str) -> Arguments:
    return command("local", f"{PROGRAMS}/on_classes.py:{function}", *options)


def sql(name: str, *parameters: str) -> Arguments:
    return command("local", f"{PROGRAMS}/{name}.sql", "--", *parameters)


def print_sql(name: str) -> Arguments:
    return command("sql", "--json", f"{PROGRAMS}/{name}.sql")


def loop(function: str, *arguments: str) -> Arguments:
    return [f"{PROGRAMS}/on_loop.py", function, *arguments]


def duckdb(name: str) -> Arguments:
    return [f"{PROGRAMS}/on_duckdb.py", f"{PROGRAMS}/{name}.sql"]


def limit_memory(megabytes: int) -> Arguments:
    return ["-c", f"topology.state.memory.mb={megabytes}"]


def pair(function: str, rows: int, files: Sequence[str] = EVENTS, output: Output = JSON) -> Job:
    """A stream and a loop whose functions have the same name."""
    return Job(stream(function), loop(function), rows, files, output)


def copy_in_stream(file: str, rows: int) -> Job:
    return Job(stream("copy", "--", file), loop("copy", file), rows, [file])


def copy_in_sql(file: str, rows: int) -> Job:
    return Job(sql("copy", f"path={file}"), loop("copy", file), rows, [file])


def copy_dirty(program: Arguments, file: str, rows: int) -> Job:
    return Job(program, loop("copy_dirty", file), rows, [file], has_bad_rows=True)


def resume_totals(rows: int, *options: str) -> Job:
    return Job(stream("nightly", *RESUMING, *options), loop("nightly"), rows, output=SQLITE, resumes=True)


# Startup time varies by up to half a second on a shared host, so each input must take well over that to process.
JOBS = {
    # Formats and sinks
    "streams/dicts": copy_in_stream("events.jsonl", 1_200_000),
    "streams/gzip": copy_in_stream("events.jsonl.gz", 1_200_000),
    "streams/avro": copy_in_stream("events.avro", 400_000),
    "streams/parquet": copy_in_stream("events.parquet", 1_200_000),
    "streams/csv": pair("copy_csv", 400_000, ["events.csv"], CSV),
    "streams/bad-rows": copy_dirty(stream("copy_dirty"), "dirty.jsonl", 400_000),
    "streams/wide-rows": pair("copy_wide", 80_000, ["wide.jsonl"]),
    "streams/long-texts": pair("copy_texts", 40_000, ["texts.jsonl"]),
    "streams/postgres": pair("to_postgres", 400_000, output=POSTGRES),
    "streams/redis": pair("to_redis", 80_000, output=REDIS),
    "streams/print": pair("to_stdout", 400_000, output=PRINTED),
    # State by key
    "streams/reduce": pair("reduce", 400_000),
    "streams/max_by": pair("max_by", 400_000),
    "streams/agg": pair("agg", 400_000),
    "streams/map_with_state": pair("map_with_state", 400_000),
    "streams/deduplicate": pair("deduplicate", 400_000, ["repeats.jsonl"]),
    "streams/pattern": pair("pattern", 200_000),
    "classes/dataclass": Job(classes("accounts"), loop("accounts"), 1_200_000),
    "classes/counter": Job(classes("favorites"), loop("favorites"), 400_000),
    "classes/disk": Job(
        classes("deduplicate", "--state", "state", *limit_memory(8)),
        loop("deduplicate_on_disk"),
        400_000,
        ["repeats.jsonl"],
    ),
    # Windows
    "streams/agg-window": pair("agg_window", 400_000),
    "streams/agg-sliding": pair("agg_sliding", 400_000),
    "streams/candles": pair("candles", 400_000),
    "streams/min_by-window": pair("min_by_window", 400_000),
    "streams/reduce-window": pair("reduce_window", 400_000),
    "streams/sessions": pair("sessions", 200_000),
    "streams/top": pair("top", 1_200_000),
    # Joins
    "streams/join": pair("join", 200_000, PAID),
    "streams/outer_join": pair("outer_join", 200_000, PAID),
    "streams/outer_join-long": Job(stream("long_outer_join"), loop("outer_join"), 200_000, PAID),
    "streams/latest_join": pair("latest_join", 400_000, WITH_USERS),
    "streams/asof_join": pair("asof_join", 200_000, ["events.jsonl", "prices.jsonl"]),
    # SQL
    "sql/gzip": copy_in_sql("events.jsonl.gz", 1_200_000),
    "sql/avro": copy_in_sql("events.avro", 400_000),
    "sql/csv": Job(sql("copy_csv"), loop("copy_csv"), 1_200_000, ["events.csv"], CSV),
    "sql/bad-rows": copy_dirty(sql("copy", "path=dirty.jsonl"), "dirty.jsonl", 1_200_000),
    "sql/bad-csv": copy_dirty(sql("copy", "path=dirty.csv"), "dirty.csv", 1_200_000),
    "sql/function": Job(sql("function"), loop("copy", "events.jsonl"), 1_200_000),
    "sql/sum": Job(sql("sum"), loop("sum_by_user"), 2_400_000),
    "sql/deduplicate": Job(sql("deduplicate"), loop("deduplicate"), 1_200_000, ["repeats.jsonl"]),
    "sql/sessions": Job(sql("sessions"), loop("sessions", "timestamped.jsonl"), 400_000, ["timestamped.jsonl"]),
    "sql/top": Job(sql("top"), loop("top", "timestamped.jsonl"), 1_200_000, ["timestamped.jsonl"]),
    "sql/table-join": Job(sql("table_join"), loop("latest_join"), 1_200_000, WITH_USERS),
    "sql/outer-join": Job(sql("outer_join"), loop("outer_join"), 400_000, PAID),
    "cli/sql-totals": Job(print_sql("print_totals"), duckdb("print_totals"), 2_400_000, ["events.csv"], PRINTED),
    "cli/sql-rows": Job(print_sql("print_rows"), duckdb("print_rows"), 1_200_000, ["events.csv"], PRINTED),
    # Fixed costs
    "start/import": Job(["-c", "from rainband.streams import StreamBuilder"], ["-c", "import msgspec"], output=None),
    "start/help": Job(command("--help"), ["-c", "import click"], output=None),
    "start/run": Job([f"{PROGRAMS}/script.py"], loop("copy", "events.jsonl")),
    "start/sql": Job(print_sql("print_totals"), duckdb("print_totals"), files=["events.csv"], output=PRINTED),
    "nightly/memory": resume_totals(100_000),
    "nightly/disk": resume_totals(100_000, *limit_memory(8)),
}
