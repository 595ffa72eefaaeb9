"""Writes the input of `shop_job`, computes what it must write, and reads what it has written."""

import json
import sqlite3
from collections import Counter, defaultdict
from contextlib import closing
from operator import itemgetter
from random import Random
from typing import NamedTuple

from kit.combined.shop_job import GAP_S, WINDOW_S, WITHIN_S, describe_match

BEGIN = 1_767_225_600.0
DISORDER_S = 20
SPAN_S = 3000
PARTITIONS = 2
TOPICS = ("orders", "clicks")
FILES = ("summaries", "dearest", "visits", "pairs", "matches")
TABLES = {"totals": "key, orders, cents", "records": "key, id"}
CLOSER = "closer"  # the user of the rows that move the watermark past all others
CLOSER_ID = 10**8


class Event(NamedTuple):
    """A line of the input. `row` is None if the spout has to reject it."""

    topic: str
    partition: int
    line: str
    row: dict | None


def make_event(dice, number, at, users):
    """Keys are uneven, no two times are equal, and 1% of the rows are bad in one of four ways."""
    user = dice.randrange(users) if dice.random() < 0.6 else min(users - 1, int(dice.paretovariate(0.25)))
    topic = "orders" if dice.random() < 0.6 else "clicks"
    row = {"id": number, "user": f"u{user}", "at": round(at - dice.uniform(0, DISORDER_S), 1) + number / 2**21}
    if topic == "orders":
        row["cents"] = dice.randrange(10**9)
    fault = dice.choice(["cut off", "no time", None, "many"]) if dice.random() < 0.01 else ""
    if fault == "cut off":
        return Event(topic, user % PARTITIONS, json.dumps(row)[:-7], None)
    if fault == "no time":
        return Event(topic, user % PARTITIONS, json.dumps({**row, "at": "soon"}), None)
    if fault != "" and topic == "orders":
        row["cents"] = fault
    return Event(topic, user % PARTITIONS, json.dumps(row), row)


def group(rows, find_keys):
    """Return the rows of each key, in order of time."""
    groups = defaultdict(list)
    for row in sorted(rows, key=itemgetter("at")):
        for key in find_keys(row):
            groups[key].append(row)
    return groups


def find_start(time):
    return time // WINDOW_S * WINDOW_S


def list_amounts(orders):
    return [order["cents"] for order in orders if order["cents"] is not None]


def add_amounts(orders):
    amounts = list_amounts(orders)
    return sum(amounts) if amounts else None


def find_dearest(orders):
    return max(orders, key=itemgetter("cents"))["id"]


def split_into_visits(orders):
    visits = []
    for order in orders:
        if not visits or order["at"] > visits[-1][-1]["at"] + GAP_S:
            visits.append([])
        visits[-1].append(order)
    return visits


def find_pairs(clicks, orders):
    """Yield the click's id, the order's id and the event time of each result of the outer join."""
    orders_by_user = group(orders, lambda order: [(order["user"], order["at"] // WITHIN_S)])
    matched = set()
    for click in clicks:
        slot = click["at"] // WITHIN_S
        near = orders_by_user[click["user"], slot] + orders_by_user[click["user"], slot + 1]
        partners = [order for order in near if 0 <= order["at"] - click["at"] <= WITHIN_S]
        matched.update(order["id"] for order in partners)
        yield from ((click["id"], order["id"], order["at"]) for order in partners)
        if not partners:
            yield click["id"], None, click["at"] + WITHIN_S
    yield from ((None, order["id"], order["at"]) for order in orders if order["id"] not in matched)


class Shop:
    """The files of one job in `folder`. Every 50th user is missing from its table."""

    def __init__(self, folder, seed, rows, users):
        dice = Random(seed)
        self.folder = folder
        self.tiers = {f"u{user}": dice.randint(1, 5) for user in range(users) if user % 50}
        self.events = [make_event(dice, number, BEGIN + SPAN_S * number / rows, users) for number in range(rows)]
        self.sent = 0
        lines = [json.dumps({"user": user, "tier": tier}) + "\n" for user, tier in self.tiers.items()]
        (folder / "users.jsonl").write_text("".join(lines))

    def send(self, share):
        """Append this share of all events to the input."""
        events = self.events[self.sent : self.sent + round(share * len(self.events))]
        self.sent += len(events)
        self._append(events)

    def close(self):
        """Append the remaining events, and then a much later row to each partition, which closes all windows."""
        self.send(1)
        line = json.dumps({"id": CLOSER_ID, "user": CLOSER, "at": BEGIN + 4 * SPAN_S, "cents": 1})
        self._append([Event(topic, partition, line, None) for topic in TOPICS for partition in range(PARTITIONS)])

    def _append(self, events):
        for topic in TOPICS:
            for partition in range(PARTITIONS):
                with (self.folder / f"{topic}-{partition}.jsonl").open("a") as file:
                    file.writelines(f"{event.line}\n" for event in events if event[:2] == (topic, partition))

    def compute_results(self):
        """Return the rows that each sink must have in the end."""
        rows = {topic: [event.row for event in self.events if event.row and event.topic == topic] for topic in TOPICS}
        summable = [order for order in rows["orders"] if not isinstance(order["cents"], str)]
        paid = [order for order in summable if order["cents"] is not None]
        results = defaultdict(list)
        for (user, start), orders in group(summable, lambda order: [(order["user"], find_start(order["at"]))]).items():
            amounts = (add_amounts(orders), min(list_amounts(orders), default=None))
            ids = (orders[0]["id"], orders[-1]["id"])
            results["summaries"].append((user, start, len(orders), *amounts, *ids, self.tiers.get(user)))
        for user, orders in group(summable, lambda order: [order["user"]]).items():
            results["totals"].append((user, len(orders), add_amounts(orders)))
        windows = group(paid, lambda order: [(order["user"], find_start(order["at"]) - back) for back in (0, WINDOW_S)])
        results["dearest"] = [(*window, find_dearest(orders)) for window, orders in windows.items()]
        for user, orders in group(paid, lambda order: [order["user"]]).items():
            results["records"].append((user, find_dearest(orders)))
            for visit in split_into_visits(orders):
                last_id = max(order["id"] for order in visit)
                results["visits"].append((user, visit[0]["at"], last_id, add_amounts(visit)))
        matches = Counter()
        for click, order, at in find_pairs(rows["clicks"], rows["orders"]):
            results["pairs"].append((click, order))
            matches[describe_match({"click": click, "order": order}), find_start(at)] += 1
        results["matches"] = [(*window, count) for window, count in matches.items()]
        return {name: Counter(rows) for name, rows in results.items()}

    def read_results(self):
        """Return the rows that each sink has, without those that `close` has caused."""
        results = {}
        for name in FILES:
            lines = [line for path in (self.folder / name).glob("*.jsonl") for line in path.read_text().splitlines()]
            results[name] = [tuple(json.loads(line).values()) for line in lines]
        for name, columns in TABLES.items():
            with closing(sqlite3.connect(self.folder / f"{name}.db", timeout=30)) as database:
                results[name] = database.execute(f"SELECT {columns} FROM {name}").fetchall()
        closers = (CLOSER, CLOSER_ID)
        return {name: Counter(row for row in rows if row[0] not in closers) for name, rows in results.items()}
