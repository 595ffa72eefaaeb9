"""Two sources with event times and a table feed windows, totals and joins, which write to seven sinks."""

from math import inf

from rainband import Sessions, Sliding, Tumbling
from rainband.sinks import FileSink, SqlSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

WINDOW_S = 600
GAP_S = 120
WITHIN_S = 5
LATENESS_S = 30
SUMMARY = {
    "orders": "count",
    "cents": ("cents", "sum"),
    "lowest": ("cents", "min"),
    "first": ("id", "first"),
    "last": ("id", "last"),
    "tier": ("tier", "max"),
}


def add_tier(pair):
    return {**pair.left, "tier": pair.right and pair.right["tier"]}


def has_amount(order):
    return type(order["cents"]) is int


def add_order(visit, order):
    """It modifies its argument, as users' functions do."""
    visit["cents"] += order["cents"]
    visit["id"] = max(visit["id"], order["id"])
    return visit


def pick_ids(pair):
    return {"click": pair.left and pair.left["id"], "order": pair.right and pair.right["id"]}


def describe_match(ids):
    if ids["click"] is None:
        return "only order"
    return "only click" if ids["order"] is None else "both"


def as_row(window, **values):
    return {"key": window.key, "start": window.start, **values}


def topology(folder, is_edited=False):
    builder = StreamBuilder("shop")

    def follow(name, fields):
        spout = FileSpout(f"{folder}/{name}-*.jsonl", follow=True, outputs=fields, event_time="at")
        spout.idle_s = inf  # so that no pause of the test makes rows late
        return builder.source(spout, name=name)

    def append(name, rows):
        rows.write(FileSink(f"{folder}/{name}"), name=f"{name}-sink")

    def upsert(name, rows):
        rows.write(SqlSink(name, url=f"sqlite:///{folder}/{name}.db", key=["key"]), name=f"{name}-sink")

    orders = follow("orders", ["id", "user", "cents", "at"])
    clicks = follow("clicks", ["id", "user", "at"])
    users = builder.source(FileSpout(f"{folder}/users.jsonl", outputs=["user", "tier"]), name="users")
    if is_edited:
        clicks = clicks.filter(lambda click: click["id"] >= 0)

    with_tiers = orders.key_by("user").latest_join(users.key_by("user"), name="tiers").map(add_tier)
    by_user = with_tiers.key_by("user")
    summaries = by_user.window(Tumbling(WINDOW_S), LATENESS_S).agg(SUMMARY, name="summaries")
    append("summaries", summaries.map(lambda window: as_row(window, **window.value)))
    totals = by_user.agg({"orders": "count", "cents": ("cents", "sum")}, name="totals")
    upsert("totals", totals.map(lambda total: {"key": total[0], **total[1]}))

    paid = with_tiers.filter(has_amount).key_by("user")
    dearest = paid.window(Sliding(2 * WINDOW_S, every_s=WINDOW_S), LATENESS_S).max_by("cents", name="dearest")
    append("dearest", dearest.map(lambda window: as_row(window, id=window.value["id"])))
    visits = paid.window(Sessions(GAP_S), LATENESS_S).reduce(add_order, name="visits")
    append("visits", visits.map(lambda window: as_row(window, id=window.value["id"], cents=window.value["cents"])))
    records = paid.max_by("cents", name="records")
    upsert("records", records.map(lambda record: {"key": record[0], "id": record[1]["id"]}))

    pairs = clicks.key_by("user").outer_join(orders.key_by("user"), (0, WITHIN_S), LATENESS_S, name="pairs")
    ids = pairs.map(pick_ids)
    append("pairs", ids)
    matches = ids.key_by(describe_match).window(Tumbling(WINDOW_S), LATENESS_S).count(name="matches")
    append("matches", matches.map(lambda window: as_row(window, count=window.value)))
    return builder.create_topology()
