"""`python on_loop.py NAME [FILE]`: the jobs as plain loops, which save no state and may read all their input first.

A job yields the rows of its result, unless it writes them itself. Large libraries are imported by the jobs that need
them, so that the others start quickly.
"""

import csv
import gzip
import os
import sqlite3
import sys
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime
from itertools import islice
from operator import itemgetter
from typing import Any

import msgspec

Row = dict[str, Any]
Rows = Iterator[Row]

SESSION_GAP_S = 120.01
PURCHASE_S = 300.01
decode = msgspec.json.Decoder().decode
encode = msgspec.json.Encoder().encode


@dataclass
class Account:
    events: int = 0
    cents: int = 0


def read(path: str = "events.jsonl") -> Rows:
    with gzip.open(path) if path.endswith(".gz") else open(path, "rb") as file:
        yield from map(decode, file)


def read_avro(path: str) -> Rows:
    import fastavro

    with open(path, "rb") as file:
        yield from fastavro.reader(file)


def read_parquet(path: str) -> Rows:
    from pyarrow import parquet

    for batch in parquet.ParquetFile(path).iter_batches():
        yield from batch.to_pylist()


def read_timestamped(path: str) -> Rows:
    for event in read(path):
        event["at"] = datetime.fromisoformat(event["at"]).timestamp()
        yield event


def read_timed(path: str) -> Rows:
    """Events whose times are in seconds, whatever the file has."""
    return read_timestamped(path) if path == "timestamped.jsonl" else read(path)


def write(rows: Rows) -> None:
    with open("out/rows.jsonl", "wb") as file:
        for row in rows:
            file.write(encode(row) + b"\n")


# Formats and sinks


def copy(path: str) -> Rows:
    reader = {".avro": read_avro, ".parquet": read_parquet}.get(os.path.splitext(path)[1], read)
    for event in reader(path):
        if event["kind"] != "cart":
            yield {"id": event["id"], "item": event["item"].upper(), "cents": event["cents"]}


def copy_csv() -> None:
    with open("events.csv", newline="") as source, open("out/rows.csv", "w", newline="") as target:
        writer = csv.writer(target)
        writer.writerow(["id", "item", "cents"])
        for number, _, item, kind, cents, _ in islice(csv.reader(source), 1, None):
            if kind != "cart":
                writer.writerow([int(number), item.upper(), int(cents)])


def copy_dirty(path: str) -> Rows:
    is_csv = path.endswith(".csv")
    with open(path, newline="") as source, open("rejected.txt", "w") as rejected:
        for record in csv.DictReader(source) if is_csv else source:
            try:
                event = record if is_csv else decode(record)
                summary = {"id": int(event["id"]), "item": event["item"].upper(), "cents": int(event["cents"])}
            except ValueError as error:
                print(record, error, file=rejected)
                continue
            if event["kind"] != "cart":
                yield summary


def copy_wide() -> Rows:
    for event in read("wide.jsonl"):
        yield {**event, "item": event["item"].upper()}


def copy_texts() -> Rows:
    for row in read("texts.jsonl"):
        yield {**row, "length": len(row["text"])}


def to_postgres() -> None:
    import psycopg

    with psycopg.connect(os.environ["SERVER_URL"]) as database:
        database.execute('CREATE TABLE events (id int8, "user" text, item text, kind text, cents int8, at float8)')
        with database.cursor().copy("COPY events FROM STDIN") as table:
            for event in read():
                table.write_row(tuple(event.values()))


def to_redis() -> None:
    import redis

    client = redis.Redis.from_url(os.environ["SERVER_URL"])
    events = read()
    while batch := list(islice(events, 1000)):
        pipeline = client.pipeline(transaction=False)
        for event in batch:
            pipeline.hset(f"events:{event['id']}", mapping=event)
        pipeline.execute()


def to_stdout() -> None:
    for event in read():
        print(encode({"id": event["id"], "item": event["item"].upper(), "cents": event["cents"]}).decode())


# State by key


def reduce() -> Rows:
    totals: dict[str, Row] = {}
    for event in read():
        user = event["user"]
        new = {"user": user, "events": 1, "cents": event["cents"]}
        if old := totals.get(user):
            new = {"user": user, "events": old["events"] + new["events"], "cents": old["cents"] + new["cents"]}
        totals[user] = new
    yield from totals.values()


def max_by() -> Rows:
    dearest: dict[str, Row] = {}
    for event in read():
        if event["cents"] > dearest.setdefault(event["user"], event)["cents"]:
            dearest[event["user"]] = event
    yield from dearest.values()


def agg() -> Rows:
    summaries: dict[str, list[int]] = defaultdict(lambda: [0, 0, 0])
    for event in read():
        summary = summaries[event["user"]]
        summary[0] += 1
        summary[1] += event["cents"]
        summary[2] = max(summary[2], event["cents"])
    for user, (count, total, highest) in summaries.items():
        yield {"user": user, "events": count, "total": total, "highest": highest}


def sum_by_user() -> Rows:
    totals: dict[str, int] = defaultdict(int)
    for event in read():
        totals[event["user"]] += event["cents"]
    for user, total in totals.items():
        yield {"user": user, "total": total}


def map_with_state() -> Rows:
    totals: dict[str, int] = defaultdict(int)
    for event in read():
        totals[event["user"]] += event["cents"]
        yield {"id": event["id"], "total": totals[event["user"]]}


def deduplicate() -> Rows:
    known = set()
    for event in read("repeats.jsonl"):
        if event["id"] not in known:
            known.add(event["id"])
            yield event


def deduplicate_on_disk() -> Rows:
    with closing(sqlite3.connect("known.db")) as database, database:
        database.execute("CREATE TABLE known (id PRIMARY KEY) WITHOUT ROWID")
        for event in read("repeats.jsonl"):
            if database.execute("INSERT OR IGNORE INTO known VALUES (?)", (event["id"],)).rowcount:
                yield event


def pattern() -> Rows:
    """A purchase matches the user's oldest recent cart, and ends the others."""
    carts = defaultdict(list)
    for event in sorted(read(), key=itemgetter("at")):
        if event["kind"] == "cart":
            carts[event["user"]].append(event)
        elif event["kind"] == "buy":
            for cart in carts.pop(event["user"], []):
                if event["at"] - cart["at"] < PURCHASE_S:
                    yield {"cart": cart["id"], "buy": event["id"]}
                    break


def accounts() -> Rows:
    by_user: dict[str, Account] = defaultdict(Account)
    for event in read():
        account = by_user[event["user"]]
        account.events += 1
        account.cents += event["cents"]
        if account.events % 20 == 0:
            yield {"user": event["user"], "cents": account.cents}


def favorites() -> Rows:
    by_user: dict[str, Counter[str]] = defaultdict(Counter)
    for event in read():
        visits = by_user[event["user"]]
        item = event["item"]
        visits[item] += 1
        if visits[item] == 3:
            yield {"user": event["user"], "item": item}


def nightly() -> None:
    """Adds the events that are new since the last run. The database's `user_version` holds the file position."""
    with closing(sqlite3.connect("out.db")) as database, database, open("events.jsonl", "rb") as file:
        database.execute("CREATE TABLE IF NOT EXISTS totals (key INTEGER PRIMARY KEY, value INTEGER)")
        file.seek(database.execute("PRAGMA user_version").fetchone()[0])
        upsert = "INSERT INTO totals VALUES (:id, :cents) ON CONFLICT DO UPDATE SET value = value + :cents"
        database.executemany(upsert, map(decode, file))
        database.execute(f"PRAGMA user_version = {file.tell()}")


# Windows


def summarize_minutes() -> dict[tuple[str, float], list[int]]:
    """The count, sum and maximum of each item in each minute."""
    summaries: dict[tuple[str, float], list[int]] = defaultdict(lambda: [0, 0, 0])
    for event in read():
        summary = summaries[event["item"], event["at"] // 60 * 60]
        summary[0] += 1
        summary[1] += event["cents"]
        summary[2] = max(summary[2], event["cents"])
    return summaries


def agg_window() -> Rows:
    for (item, start), (count, total, highest) in summarize_minutes().items():
        yield {"item": item, "start": start, "events": count, "total": total, "highest": highest}


def agg_sliding() -> Rows:
    windows = defaultdict(list)
    for (item, minute), summary in summarize_minutes().items():
        for age_s in range(0, 300, 60):
            windows[item, minute - age_s].append(summary)
    for (item, start), summaries in windows.items():
        counts, totals, maxima = zip(*summaries, strict=True)
        yield {"item": item, "start": start, "mean": sum(totals) / sum(counts), "highest": max(maxima)}


def candles() -> Rows:
    minutes: dict[tuple[str, float], tuple[Any, ...]] = {}
    for event in read():
        key = event["item"], event["at"] // 60 * 60
        cents = event["cents"]
        trade = event["at"], cents
        first, high, low, last = minutes.get(key) or (trade, cents, cents, trade)
        minutes[key] = min(first, trade), max(high, cents), min(low, cents), max(last, trade)
    for (item, start), (first, high, low, last) in minutes.items():
        yield {"item": item, "start": start, "open": first[1], "high": high, "low": low, "close": last[1]}


def min_by_window() -> Rows:
    cheapest: dict[tuple[str, float], Row] = {}
    for event in read():
        key = event["item"], event["at"] // 60
        best = cheapest.setdefault(key, event)
        if (event["cents"], event["at"]) < (best["cents"], best["at"]):
            cheapest[key] = event
    yield from cheapest.values()


def reduce_window() -> Rows:
    totals: dict[tuple[str, float], tuple[str, int]] = {}
    for event in read():
        key = event["item"], event["at"] // 60 * 60
        new = event["item"], event["cents"]
        if old := totals.get(key):
            new = old[0], old[1] + new[1]
        totals[key] = new
    for (item, start), (_, cents) in totals.items():
        yield {"item": item, "start": start, "cents": cents}


def sessions(path: str = "events.jsonl") -> Rows:
    visits: dict[str, Row] = {}
    last_seen: dict[str, float] = {}
    for at, user, kind in sorted(map(itemgetter("at", "user", "kind"), read_timed(path))):
        if at - last_seen.get(user, 0) > SESSION_GAP_S:
            if user in visits:
                yield visits[user]
            visits[user] = {"user": user, "events": 0, "clicks": 0}
        last_seen[user] = at
        visit = visits[user]
        visit["events"] += 1
        visit["clicks"] += kind == "click"
    yield from visits.values()


def top(path: str = "events.jsonl") -> Rows:
    minutes: dict[float, Counter[str]] = defaultdict(Counter)
    for event in read_timed(path):
        minutes[event["at"] // 60 * 60][event["item"]] += 1
    for start, counts in minutes.items():
        for _, count in counts.most_common(3):
            yield {"start": start, "events": count}


# Joins


def join() -> Rows:
    paid_at = {payment["id"]: payment["at"] for payment in read("payments.jsonl")}
    for event in read():
        if 0 <= paid_at.get(event["id"], 0) - event["at"] <= 30:
            yield {"id": event["id"]}


def outer_join() -> Rows:
    paid_at = {payment["id"]: payment["at"] for payment in read("payments.jsonl")}
    for event in read():
        delay_s = paid_at.pop(event["id"], 0) - event["at"]
        yield {"id": event["id"], "cents": event["cents"], "paid": 0 <= delay_s <= 30}
    for number in paid_at:
        yield {"id": number, "cents": None, "paid": True}


def latest_join() -> Rows:
    with open("users.csv", newline="") as file:
        countries = {user["user"]: user["country"] for user in csv.DictReader(file)}
    for event in read():
        yield {"id": event["id"], "country": countries[event["user"]]}


def asof_join() -> Rows:
    times = defaultdict(list)
    prices = defaultdict(list)
    for change in read("prices.jsonl"):
        times[change["item"]].append(change["at"])
        prices[change["item"]].append(change["price"])
    for event in read():
        item = event["item"]
        yield {"id": event["id"], "price": prices[item][bisect_right(times[item], event["at"]) - 1]}


if __name__ == "__main__":
    os.makedirs("out", exist_ok=True)
    if results := globals()[sys.argv[1]](*sys.argv[2:]):
        write(results)
