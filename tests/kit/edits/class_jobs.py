"""The jobs of the table that are written as classes, and their edits."""

from kit.edits.table import (
    ANY,
    BOLT_LATENESS,
    DISK,
    FIELD,
    HEAD,
    JOIN_RANGES,
    KEEP,
    LARGER_WINDOW,
    MIXED,
    OF_SOURCES,
    SOURCE,
    Edit,
    Job,
)

JOBS = []

PASS = """\
class Pass(Bolt):
    outputs = FIELDS

    def execute(self, tup):
        self.emit([tup[name] for name in FIELDS])


"""
OF_CLASSES = [
    *OF_SOURCES,
    Edit("tasks", KEEP, "Step())", "Step(), 3)"),
    Edit("key-field", ANY, '["user"]', '["item"]', one_way=True),
    Edit(
        "insert-bolt",
        KEEP,
        '"a"',
        '"a2"',
        'set_spout("a2"',
        'set_spout("a"',
        "# more",
        'builder.set_bolt("a2", Pass()).shuffle_grouping("a")',
    ),
    Edit(
        "insert-bolt-b",
        KEEP,
        '"b"',
        '"b2"',
        'set_spout("b2"',
        'set_spout("b"',
        "# more",
        'builder.set_bolt("b2", Pass()).shuffle_grouping("b")',
    ),
    Edit("rename-source", KEEP, '"a"', '"orders"', one_way=True),
    Edit("rename-source-b", KEEP, '"b"', '"prices"', one_way=True),
    Edit("rename", KEEP, '"step"', '"other"', one_way=True),
]
PER_MINUTE = """
class PerMinute(WindowedBolt):
    outputs = ("start", "rows")
    window, lateness_s = Tumbling(60), 0

    def execute_window(self, window):
        self.emit([window.start, len(window.tuples)])
"""


def add_job(name, code, *edits, b="", keys=None, has_common_edits=True, has_window=False, lists_all_rows=False):
    """Add a job whose bolt `Step` reads `a`, and has the subscription `b`. A window may count its results."""
    lines = ['builder = TopologyBuilder("job", config=CONFIG)', f'builder.set_spout("a", {SOURCE.format("a")})']
    if b:
        lines.append(f'builder.set_spout("b", {SOURCE.format("b")})')
    lines.append(f'builder.set_bolt("step", Step()).fields_grouping("a", ["user"]){b}')
    last = "step"
    if has_window:
        code += PER_MINUTE
        lines.append('builder.set_bolt("after", PerMinute()).global_grouping("step")')
        last = "after"
    lines.append(f'builder.set_bolt("out", out("out")).global_grouping("{last}")')
    text = "\n".join([HEAD + PASS + code, *lines, "# more", "topology = builder.create_topology()", ""])
    common_edits = OF_CLASSES if has_common_edits else []
    JOBS.append(Job(f"class.{name}", text, [*edits, *common_edits], keys or {}, lists_all_rows))


BY_USER = {"out": ("user",)}
B_BY_USER = '.fields_grouping("b", ["user"])'

add_job(
    "sum",
    'def Step():\n    return Sum("cents")\n',
    FIELD,
    Edit("to-max", ANY, "return Sum(", "return Max("),
    Edit("to-count", ANY, 'Sum("cents")', "Count()"),
    Edit("to-mean", ANY, "return Sum(", "return Mean("),
    keys=BY_USER,
)

add_job("min", 'def Step():\n    return Min("cents")\n', FIELD, DISK, keys=BY_USER, has_common_edits=False)

add_job("max", 'def Step():\n    return Max("cents")\n', FIELD, keys=BY_USER, has_common_edits=False)

add_job(
    "aggregate",
    """\
class Step(Aggregate):
    def start(self):
        return 0

    def add(self, total, tup):
        return total + tup["cents"]

    def merge(self, total, other):
        return total + other
""",
    Edit("factor", MIXED, '+ tup["cents"]', '+ 2 * tup["cents"]'),
    Edit("tasks", KEEP, "Step())", "Step(), 3)"),
    DISK,
    keys=BY_USER,
    has_common_edits=False,
)

add_job(
    "enrich",
    'def Step():\n    return EnrichBolt(lambda users: {user: user.upper() for user in users}, on="user")\n',
    Edit("cache", KEEP, 'on="user"', 'on="user", cache_s=5'),
    Edit("rename", KEEP, '"step"', '"other"', one_way=True),
    has_common_edits=False,
)
TOTAL = """\
class Step(StatefulBolt):
    outputs = ("n", "total")
    total = State(0)

    def execute(self, tup):
        self.total += tup["cents"]
        self.emit([tup["n"], self.total])
"""
IN_ORDER = Edit("in-order", ANY, "    total = S", "    in_order = True\n    lateness_s = 10\n    total = S")

add_job(
    "state",
    TOTAL,
    IN_ORDER,
    Edit("ttl", MIXED, "State(0)", "State(0, ttl_s=50)"),
    Edit("long-ttl", KEEP, "State(0)", "State(0, ttl_s=5000)"),
    Edit("rename-state", KEEP, "self.total", "self.sum", "    total =", "    sum =", one_way=True),
    Edit("add-state", ANY, "    total =", "    rows = State(0)\n    total ="),
    Edit(
        "async",
        KEEP,
        "    def execute(self, tup):\n        self.total",
        "    async def execute(self, tup):\n        self.total",
    ),
    Edit("blocking", KEEP, "    total =", "    blocking = True\n    total ="),
    Edit("global", ANY, 'fields_grouping("a", ["user"])', 'global_grouping("a")'),
    Edit("key-wider", ANY, '["user"]', '["user", "item"]'),
)

add_job(
    "in-place",
    """\
def remember(seen, item):
    seen.add(item)
    return seen, len(seen)


class Step(StatefulBolt):
    outputs = ("n", "items")
    seen = InPlaceState(set(), remember)

    def execute(self, tup):
        self.emit([tup["n"], self.seen.apply(tup["item"])])
""",
    Edit(
        "to-state",
        KEEP,
        "InPlaceState(set(), remember)",
        "State(set())",
        'self.seen.apply(tup["item"])',
        'remember(self.seen, tup["item"])[1]',
    ),
    DISK,
    has_common_edits=False,
)

add_job(
    "in-order",
    IN_ORDER.apply(TOTAL),
    Edit(
        "to-async",
        ANY,
        "    in_order = True\n    lateness_s = 10\n",
        "",
        "def execute(self, tup):\n        self.t",
        "async def execute(self, tup):\n        self.t",
    ),
    Edit("outputs-order", KEEP, '("n", "total")', '("total", "n")', '[tup["n"], self.total]', '[self.total, tup["n"]]'),
)

add_job(
    "in-order-window",
    IN_ORDER.apply(TOTAL),
    Edit("unsorted", ANY, "    in_order = True\n", ""),
    BOLT_LATENESS,
    has_window=True,
    has_common_edits=False,
)

add_job(
    "list",
    """\
class Step(StatefulBolt):
    outputs = ("n", "recent")
    recent = ListState(maxlen=3)

    def execute(self, tup):
        self.recent.append(tup["n"])
        self.emit([tup["n"], list(self.recent)])
""",
    Edit("maxlen-up", MIXED, "maxlen=3", "maxlen=5", one_way=True),
    Edit("maxlen-down", KEEP, "maxlen=3", "maxlen=1", one_way=True),
    Edit("long-ttl", KEEP, "maxlen=3", "maxlen=3, ttl_s=5000"),
    Edit("to-state", MIXED, "ListState(maxlen=3)", "State([])"),
    DISK,
    has_common_edits=False,
)

add_job(
    "read-list",
    """\
class Step(StatefulBolt):
    outputs = ("n", "recent")
    recent = ListState(maxlen=3)

    def execute(self, tup):
        self.emit([tup["n"], list(self.recent)])
        self.recent.append(tup["n"])
""",
    Edit("maxlen-down", ANY, "maxlen=3", "maxlen=1", one_way=True),
    has_common_edits=False,
)

add_job(
    "map",
    """\
class Step(StatefulBolt):
    outputs = ("n", "items")
    items = MapState()

    def execute(self, tup):
        self.items[tup["item"]] = self.items.get(tup["item"], 0) + 1
        self.emit([tup["n"], dict(self.items)])
""",
    Edit("ttl", MIXED, "MapState()", "MapState(ttl_s=50)"),
    Edit("long-ttl", KEEP, "MapState()", "MapState(ttl_s=5000)"),
    Edit("to-state", KEEP, "MapState()", "State({})"),
    Edit("to-state-ttl", KEEP, "MapState()", "State({}, ttl_s=5000)"),
    DISK,
    has_common_edits=False,
)
ON_TIMER = """
    def on_timer(self, at, name):
        self.emit([*self.key, list(self.rows)], time=self.since)
        self.rows.clear()
        self.release_watermark()
"""
TIMERS = (
    """\
class Step(StatefulBolt):
    outputs = ("user", "rows")
    lateness_s = 10
    rows = ListState()
    since = State(0.0)

    def execute(self, tup):
        if not self.rows:
            self.since = tup.time
            self.hold_watermark(tup.time)
            self.set_timer(tup.time + 30)
        self.rows.append(tup["n"])
"""
    + ON_TIMER
)
COLLECTING = TIMERS[TIMERS.index("        if not self.rows") :]
# The hold has to be released although the bolt can still hold, also if its timers are on disk.
STILL_HOLDS = Edit(
    "only-holds",
    MIXED,
    COLLECTING,
    '        self.emit([*self.key, [tup["n"]]])\n',
    "    lateness_s = 10\n",
    "    holds_watermark = True\n",
    one_way=True,
)
OF_TIMERS = [
    Edit("delay", MIXED, "+ 30", "+ 50"),
    Edit("no-timer", MIXED, COLLECTING, '        self.emit([*self.key, [tup["n"]]])\n'),
    Edit("timer-name", KEEP, "+ 30)", '+ 30, "flush")'),
    Edit(
        "to-real",
        ANY,
        "set_timer(tup.time + 30)",
        "set_real_timer(self.real_time() + 20)",
        "def on_timer",
        "def on_real_timer",
    ),
    Edit("in-order", MIXED, "    rows = L", "    in_order = True\n    rows = L"),
]

add_job("timers", TIMERS, *OF_TIMERS, BOLT_LATENESS.with_kind(MIXED), lists_all_rows=True)

add_job(
    "timers-window",
    TIMERS,
    *OF_TIMERS,
    DISK,
    STILL_HOLDS,
    Edit(
        "no-holds",
        MIXED,
        "            self.hold_watermark(tup.time)\n",
        "",
        "        self.release_watermark()\n",
        "",
        ", time=self.since",
        "",
        one_way=True,
    ),
    has_window=True,
    has_common_edits=False,
)
KEEPING = """\
class Step(WindowedBolt):
    outputs = ("user", "start", "total")
    window = Tumbling(60)
    lateness_s = 10

    def execute_window(self, window):
        self.emit([*self.key, window.start, sum(tup["cents"] for tup in window.tuples)])
"""
ADDING = """\
class Step(WindowedBolt):
    outputs = ("user", "start", "total")
    window = Tumbling(60)
    lateness_s = 10
    total = State(0, merge=operator.add)

    def execute(self, tup):
        self.total += tup["cents"]

    def execute_window(self, window):
        self.emit([*self.key, window.start, self.total])
"""
EARLY = Edit(
    "early",
    KEEP,
    "    lateness_s = 10\n",
    "    lateness_s = 10\n    early_s = 1\n\n    def early(self, window):\n        pass\n\n",
)

add_job(
    "window",
    KEEPING,
    LARGER_WINDOW,
    EARLY,
    Edit("field", ANY, 'tup["cents"] for', 'tup["qty"] for'),
    Edit("to-execute", ANY, KEEPING, ADDING),
    Edit(
        "to-method", ANY, "    window = Tumbling(60)\n", "\n    def window(self, tup):\n        return Tumbling(60)\n\n"
    ),
)

add_job("window-sliding", KEEPING.replace("Tumbling(60)", "Sliding(60, 20)"), EARLY, DISK, has_common_edits=False)

add_job(
    "window-method",
    KEEPING.replace("    window = Tumbling(60)\n", "\n    def window(self, tup):\n        return Tumbling(60)\n\n"),
    Edit("size", MIXED, "return Tumbling(60)", "return Tumbling(120)"),
    Edit("to-sessions", MIXED, "return Tumbling(60)", "return Sessions(30)"),
    has_common_edits=False,
)

add_job(
    "window-execute",
    ADDING,
    EARLY,
    DISK,
    Edit("add-state", ANY, "    total = S", "    rows = State(0)\n    total = S"),
    Edit("rename-state", KEEP, "self.total", "self.sum", "    total =", "    sum =", one_way=True),
    has_common_edits=False,
)

add_job(
    "sessions", ADDING.replace("Tumbling(60)", "Sessions(30)"), Edit("gap", ANY, "Sessions(30)", "Sessions(15)"), EARLY
)
JOINING = """\
class Step(JoinBolt):
    outputs = ("left", "right")
    left, right = "a", "b"
    within_s = (-20, 20)
    lateness_s = 10

    def match(self, left, right):
        self.emit([left["n"], right["n"]])

    def unmatched(self, tup):
        self.emit([tup["n"], None] if tup["kind"] != "price" else [None, tup["n"]])
"""

add_job(
    "join",
    JOINING,
    *JOIN_RANGES,
    Edit("swap-sides", ANY, '= "a", "b"', '= "b", "a"', one_way=True),
    Edit("inner", ANY, JOINING[JOINING.index("\n    def unmatched") :], ""),
    Edit("result-time", KEEP, "    within_s", '    result_time = "left"\n    within_s'),
    b=B_BY_USER,
)
LOOKING = """\
class Step(AsofJoinBolt):
    outputs = ("left", "right")
    table = "b"
    lateness_s = 10

    def match(self, tup, row):
        self.emit([tup["n"], row and row["n"]])
"""
OTHER_TABLE = Edit("swap-table", ANY, 'table = "b"', 'table = "a"', one_way=True)
TO_LATEST = Edit("to-latest", ANY, "AsofJoinBolt", "LatestJoinBolt", "    lateness_s = 10\n", "")

add_job("asof", LOOKING, OTHER_TABLE, TO_LATEST, b=B_BY_USER)

add_job("latest-join", TO_LATEST.apply(LOOKING), OTHER_TABLE, b=B_BY_USER)

add_job(
    "latest",
    """\
class Step(LatestBolt):
    outputs = ("n", "price")
    side = "b"

    def load(self, tup):
        return tup["cents"]

    def execute(self, tup):
        self.emit([tup["n"], self.latest])
""",
    b='.all_grouping("b")',
)

add_job(
    "pattern",
    """\
class Step(PatternBolt):
    outputs = ("user", "start", "end")
    pattern = Pattern("v", lambda row: row["kind"] == "view").then("p", lambda row: row["kind"] == "buy")
    within_s = 70
    lateness_s = 10

    def match(self, match):
        self.emit([*self.key, match.start, match.end])
""",
    Edit("within-up", ANY, "within_s = 70", "within_s = 120"),
    Edit("rename", KEEP, '"step"', '"other"', one_way=True),
    BOLT_LATENESS,
    DISK,
    has_common_edits=False,
)

add_job(
    "input-timers",
    """\
class Step(StatefulBolt):
    outputs = ("n",)
    side_inputs = ("b",)

    def execute(self, tup):
        if tup.component == "a":
            self.set_input_timer("b", tup.time, str(tup["n"]))

    def on_input_timer(self, at, name):
        self.emit([name])
""",
    Edit("tasks", KEEP, "Step())", "Step(), 3)"),
    Edit("rename", KEEP, '"step"', '"other"', one_way=True),
    DISK,
    b=B_BY_USER,
    has_common_edits=False,
)

add_job(
    "shared",
    """\
class Step(StatefulBolt):
    outputs = ("n", "price")
    price = State(0, shared=True)

    def execute(self, tup):
        if tup.component == "b":
            self.price = tup["cents"]
        else:
            self.emit([tup["n"], self.price])
""",
    Edit("per-key", ANY, ", shared=True", "", '.all_grouping("b")', B_BY_USER),
    b='.all_grouping("b")',
)
