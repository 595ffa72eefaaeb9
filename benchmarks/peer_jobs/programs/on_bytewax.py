"""The jobs on bytewax, with recovery. It has no interval join, table join or rolling aggregates, so those are by hand.

`totals` would be the same program as `reduce`. The outer join is missing, because `join_window` did not find all pairs.
"""

import operator
from collections import Counter, deque
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import bytewax.operators as op
import bytewax.operators.windowing as win
import functions as user
import msgspec
from bytewax.connectors.files import FileSink, FileSource
from bytewax.dataflow import Dataflow
from bytewax.recovery import RecoveryConfig, init_db_dir
from bytewax.testing import run_main
from functions import Row
from serving import serve

EPOCH = datetime.fromtimestamp(0, UTC)
MINUTE = timedelta(minutes=1)
flow = Dataflow("peer_jobs")
decode = msgspec.json.Decoder().decode
encode = msgspec.json.Encoder().encode


def read(name: str = "events", parse: Callable[[str], Any] = decode) -> Any:
    return op.map(f"parse_{name}", op.input(name, flow, FileSource(f"{name}.jsonl")), parse)


def read_by(key: str, name: str = "events") -> Any:
    key_of = (lambda row: str(row["id"])) if key == "id" else operator.itemgetter(key)  # keys must be text
    return op.key_on(f"key_{name}", read(name), key_of)


def make_clock() -> Any:
    """Real time stands still, so that only rows move the watermark."""
    lateness = timedelta(seconds=user.LATENESS_S)
    return win.EventClock(lambda row: datetime.fromtimestamp(row["at"], UTC), lateness, lambda: EPOCH, lambda _: None)


def write(items: Any, to_line: Callable[[Any], tuple[str, str]]) -> None:
    """The sink takes pairs of a key and a line."""
    op.output("out", op.map("encode", items, to_line), FileSink(Path("out/rows.jsonl")))


def write_rows(rows: Any) -> None:
    write(rows, lambda row: ("all", encode(row).decode()))


def write_values(pairs: Any) -> None:
    write(pairs, lambda pair: ("all", encode(pair[1]).decode()))


def filter_map() -> None:
    write_rows(op.map("summarize", op.filter("wanted", read(), user.is_wanted), user.summarize))


def pydantic_models() -> None:
    sold = op.filter("sold", read(parse=user.Event.model_validate_json), user.is_sold)
    write(op.map("sale", sold, user.make_sale), lambda sale: ("all", sale.model_dump_json()))


def reduce() -> None:
    by_user = op.key_on("key", op.map("start", read(), user.start_totals), operator.itemgetter("user"))
    write_values(op.reduce_final("totals", by_user, user.add_totals))


def deduplicate() -> None:
    rows = read_by("id", "repeats")
    write_values(op.stateful_flat_map("first", rows, lambda is_known, row: (True, () if is_known else (row,))))


def sliding() -> None:
    def add(summary: tuple[int, int], row: Row) -> tuple[int, int]:
        return summary[0] + row["cents"], max(summary[1], row["cents"])

    def flatten(result: Any) -> Row:
        item, (minute, (cents, highest)) = result
        return {"item": item, "start": 60 * minute, "cents": cents, "highest": highest}

    windower = win.SlidingWindower(5 * MINUTE, MINUTE, EPOCH)
    windows = win.fold_window("add", read_by("item"), make_clock(), windower, lambda: (0, 0), add, None, ordered=False)
    write_rows(op.map("flatten", windows.down, flatten))


def sessions() -> None:
    def add(visit: tuple[int, int], row: Row) -> tuple[int, int]:
        return visit[0] + 1, visit[1] + row["cents"]

    def merge(visit: tuple[int, int], other: tuple[int, int]) -> tuple[int, int]:
        return visit[0] + other[0], visit[1] + other[1]

    def flatten(result: Any) -> Row:
        name, (_, (events, cents)) = result
        return {"user": name, "events": events, "cents": cents}

    windower = win.SessionWindower(timedelta(seconds=user.SESSION_GAP_S))
    visits = win.fold_window("add", read_by("user"), make_clock(), windower, lambda: (0, 0), add, merge, ordered=False)
    write_rows(op.map("flatten", visits.down, flatten))


def top() -> None:
    def count(counts: Counter[str], row: Row) -> Counter[str]:
        counts[row["item"]] += 1
        return counts

    def rank(result: Any) -> list[Row]:
        _, (minute, counts) = result
        return [{"start": 60 * minute, "events": events} for _, events in counts.most_common(3)]

    rows, windower = op.key_on("key", read(), lambda _: "all"), win.TumblingWindower(MINUTE, EPOCH)
    minutes = win.fold_window("count", rows, make_clock(), windower, Counter, count, operator.add, ordered=False)
    write_rows(op.flat_map("rank", minutes.down, rank))


def rolling() -> None:
    """It does not sort, so it is right only because this input is in order."""

    def add(state: Any, row: Row) -> tuple[Any, Row]:
        kept, total = state or (deque(), 0)
        kept.append((row["at"], row["cents"]))
        total += row["cents"]
        while kept[0][0] < row["at"] - user.RANGE_S:
            total -= kept.popleft()[1]
        return (kept, total), {"id": row["id"], "n": len(kept), "spent": total}

    write_values(op.stateful_map("add", read_by("user", "ordered"), add))


def interval_join() -> None:
    """It keeps unmatched rows for ever."""
    pairs = op.join("join", read_by("id"), read_by("id", "payments"))
    in_range = op.filter_value("in_range", pairs, lambda pair: 0 <= pair[1]["at"] - pair[0]["at"] <= user.JOIN_S)
    write(in_range, lambda pair: ("all", encode(user.describe_payment(int(pair[0]), *pair[1])).decode()))


def table_join() -> None:
    def look_up(state: Any, row: Row) -> tuple[Any, list[Row]]:
        country, waiting = state or (None, [])
        if "country" in row:
            country = row["country"]
        else:
            waiting.append(row["id"])
        if country is None:
            return (None, waiting), []
        return (country, []), [{"event": number, "country": country} for number in waiting]

    write_values(op.stateful_flat_map("join", op.merge("both", read_by("user", "users"), read_by("user")), look_up))


JOBS: dict[str, Callable[[], None]] = {
    "running_total": lambda: write_values(op.stateful_map("add", read_by("user"), user.add_cents)),
    "dataclass_10": lambda: write_values(op.stateful_map("book", read_by("shop"), user.book)),
    "dataclass_100k": lambda: write_values(op.stateful_map("book", read_by("card"), user.book)),
    **{job.__name__: job for job in (filter_map, pydantic_models, reduce, deduplicate, sliding, sessions, top)},
    **{job.__name__: job for job in (rolling, interval_join, table_join)},
}


def run(job: str, interval_s: float) -> None:
    JOBS[job]()
    state = Path("state")
    state.mkdir()
    init_db_dir(state, 1)
    run_main(flow, epoch_interval=timedelta(seconds=interval_s), recovery_config=RecoveryConfig(state))


if __name__ == "__main__":
    serve(JOBS, run)
