"""The jobs of the table that are written as streams, and their edits."""

from kit.edits.table import (
    ANY,
    DISK,
    FIELD,
    HEAD,
    JOIN_RANGES,
    KEEP,
    LARGER_WINDOW,
    MIXED,
    OF_SOURCES,
    SOURCE,
    STEP_LATENESS,
    Edit,
    Job,
)

JOBS = []

OF_STREAMS = [
    *OF_SOURCES,
    Edit("tasks", KEEP, "config=CONFIG)", "config=CONFIG, parallelism=3)"),
    Edit("insert-map", KEEP, 'name="a")', 'name="a").map(lambda row: row)'),
    Edit("insert-named", KEEP, 'name="a")', 'name="a").filter(lambda row: True, name="valid")'),
    Edit("insert-map-b", KEEP, 'name="b")', 'name="b").map(lambda row: row, name="clean")'),
    Edit("rename-source", KEEP, 'name="a")', 'name="orders")', one_way=True),
    Edit(
        "add-branch",
        KEEP,
        "# more",
        'a.key_by("kind").count(name="kinds").write(out("more"), name="more")',
        new_sinks=("more",),
    ),
    Edit(
        "branch-above",
        KEEP,
        "# above",
        'a.key_by(lambda row: row["kind"]).first(name="kinds").map(lambda row: row["n"])'
        '.write(out("more"), name="more")',
        new_sinks=("more",),
    ),
    Edit("key-field", ANY, 'key_by("user")', 'key_by("item")', one_way=True),
    Edit("key-lambda", KEEP, 'key_by("user")', 'key_by(lambda row: row["user"])'),
]


def add_job(name, steps, *edits, keys=None, has_common_edits=True, code=""):
    """Add a job whose `steps` read the sources `a` and `b`. Unless they have a sink, they write to `out`."""
    lines = ['builder = StreamBuilder("job", config=CONFIG)', f'a = builder.source({SOURCE.format("a")}, name="a")']
    if "b." in steps or "(b" in steps:
        lines.append(f'b = builder.source({SOURCE.format("b")}, name="b")')
    if ".write(" not in steps:
        steps = f'({steps}).write(out("out"), name="out")'
    lines += ["# above", steps, "# more", "topology = builder.create_topology()", ""]
    common_edits = OF_STREAMS if has_common_edits else []
    JOBS.append(Job(f"stream.{name}", HEAD + code + "\n".join(lines), [*edits, *common_edits], keys or {}))


GETTER = Edit("field-to-lambda", KEEP, '("cents"', '(lambda row: row["cents"]')
OTHER_INPUT = Edit(
    "other-input",
    ANY,
    "(a.key_by",
    f'(builder.source({SOURCE.format("b")}, name="b").key_by',
    "# above",
    'a.write(out("raw"), name="raw")',
    new_sinks=("raw",),
    one_way=True,
)
UPDATES = [Edit(f"updates-{how}", KEEP, 'name="step"', f'name="step", updates="{how}"') for how in ("all", "latest")]
KEYED = {"out": ("key",)}

add_job(
    "count",
    'a.key_by("user").count(name="step")',
    *UPDATES,
    OTHER_INPUT,
    Edit("to-sum", ANY, "count(", 'sum("qty", '),
    Edit("to-window", ANY, ".count(", ".window(Tumbling(60), lateness_s=10).count("),
    Edit("rename", KEEP, '"step"', '"other"', one_way=True),
    Edit("filter", MIXED, "(a.key", '(a.filter(lambda row: row["qty"] > 1).key'),
    Edit("key-type", ANY, 'key_by("user")', 'key_by(lambda row: row["user"].upper())'),
    Edit("key-wider", ANY, 'key_by("user")', 'key_by("user", "item")'),
    Edit("no-time", KEEP, 'event_time="at", ', ""),
    keys=KEYED,
)

add_job(
    "count-two-keys",
    'a.key_by("user", "item").count(name="step")',
    Edit("key-order", ANY, '"user", "item")', '"item", "user")', one_way=True),
    Edit("key-part", ANY, '"user", "item")', '"user", "kind")', one_way=True),
    keys=KEYED,
    has_common_edits=False,
)

add_job(
    "count-mapped",
    'a.map(lambda row: dict(row)).key_by("user").count(name="step")',
    Edit("key-field", ANY, 'key_by("user")', 'key_by("item")', one_way=True),
    keys=KEYED,
    has_common_edits=False,
)

add_job(
    "sum",
    'a.key_by("user").sum("cents", name="step")',
    FIELD,
    GETTER,
    *UPDATES,
    Edit("to-max", ANY, ".sum(", ".max(", one_way=True),
    Edit("to-mean", ANY, ".sum(", ".mean("),
    Edit("to-aggregate", ANY, 'sum("cents"', 'aggregate(0, lambda total, row: total + row["cents"]'),
    Edit("final", ANY, 'name="step")', 'name="step").final()'),
    Edit("map-after", KEEP, 'name="step")', 'name="step").map(lambda pair: {"key": pair[0], "value": pair[1]})'),
    keys=KEYED,
)

add_job(
    "max",
    'a.key_by("user").max("cents")',
    FIELD,
    Edit("to-min", ANY, ".max(", ".min(", one_way=True),
    keys=KEYED,
    has_common_edits=False,
)

add_job(
    "mean", 'a.key_by("user").mean("cents", name="step")', FIELD, *UPDATES, DISK, keys=KEYED, has_common_edits=False
)

add_job(
    "aggregate",
    'a.key_by("user").aggregate(0, lambda total, row: total + row["cents"], name="step")',
    Edit("merge", KEEP, 'name="step"', 'merge=operator.add, updates="latest", name="step"'),
    Edit("start-type", ANY, '0, lambda total, row: total + row["cents"]', 'list, lambda seen, row: [*seen, row["n"]]'),
    Edit(
        "to-map-with-state",
        ANY,
        'aggregate(0, lambda total, row: total + row["cents"]',
        'map_with_state(lambda total, row: (total + row["cents"], '
        '{"key": row["user"], "value": total + row["cents"]}), 0',
    ),
    keys=KEYED,
    has_common_edits=False,
)

add_job("min", 'a.key_by("user").min("cents")', FIELD, GETTER, keys=KEYED, has_common_edits=False)
NUMBER = '.map(lambda pair: dict(key=pair[0], value=pair[1]["n"]))'

add_job(
    "max-by",
    'a.key_by("user").max_by("cents", name="step")' + NUMBER,
    FIELD,
    GETTER,
    Edit("to-min-by", ANY, ".max_by(", ".min_by("),
    Edit("no-time", KEEP, 'event_time="at", ', ""),
    keys=KEYED,
)

add_job("min-by", 'a.key_by("user").min_by("cents")' + NUMBER, FIELD, DISK, keys=KEYED, has_common_edits=False)
REDUCE = 'reduce(lambda known, row: {"n": known["n"] + row["n"]}, name="step")'
TO_AGGREGATE = Edit("to-aggregate", ANY, "reduce(", 'aggregate({"n": 0}, ')

add_job("reduce", f'a.key_by("user").{REDUCE}' + NUMBER, TO_AGGREGATE, DISK, keys=KEYED, has_common_edits=False)
AGG = 'agg({"rows": "count", "total": ("cents", "sum")}, name="step")'
OF_AGG = [
    FIELD,
    Edit("reorder", KEEP, '"rows": "count", "total": ("cents", "sum")', '"total": ("cents", "sum"), "rows": "count"'),
    Edit("to-max", ANY, '"sum"', '"max"', one_way=True),
    Edit("add-aggregate", ANY, '"rows": "count"', '"rows": "count", "items": ("qty", "sum")'),
]

add_job("agg", f'a.key_by("user").{AGG}', *OF_AGG, keys=KEYED)

add_job(
    "rolling",
    'a.key_by("user").rolling({60: {"recent": "count", "total": ("cents", "sum")}}, lateness_s=10, name="step")'
    '.map(lambda row: dict(n=row["n"], recent=row["recent"], total=row["total"]))',
    FIELD,
    Edit("range-up", ANY, "{60:", "{120:", one_way=True),
    Edit("add-aggregate", KEEP, '"recent": "count"', '"recent": "count", "high": ("cents", "max")'),
)

add_job(
    "two-totals",
    'a.key_by("user").sum("cents").write(out("out"), name="out")\n'
    'a.key_by("user").count().write(out("counts"), name="counts")',
    Edit(
        "second-sum",
        KEEP,
        "# above",
        'a.key_by("user").sum("qty").write(out("more"), name="more")',
        new_sinks=("more",),
        one_way=True,
    ),
    Edit(
        "second-sum-takes-name",
        KEEP,
        'sum("cents")',
        'sum("cents", name="cents")',
        "# above",
        'a.key_by("user").sum("qty").write(out("more"), name="more")',
        new_sinks=("more",),
        one_way=True,
    ),
    keys={"out": ("key",), "counts": ("key",), "more": ("key",)},
    has_common_edits=False,
)

add_job(
    "upsert",
    'a.key_by("user").sum("cents", name="step").write(table("out", "key"), name="out")',
    *UPDATES,
    Edit("second-sink", KEEP, "# more", 'builder.stream("step").write(out("more"), name="more")', new_sinks=("more",)),
    keys=KEYED,
)

add_job(
    "rekeyed",
    'a.key_by("n").first(name="seen").map(lambda row: dict(row)).key_by("user").sum("cents", name="step")',
    Edit("no-first", ANY, '.key_by("n").first(name="seen")', ""),
    Edit("no-map", KEEP, ".map(lambda row: dict(row))", ""),
    Edit("name-map", KEEP, "dict(row))", 'dict(row), name="copy")'),
    keys=KEYED,
)

EARLY = Edit(
    "early",
    KEEP,
    "lateness_s=10)",
    "lateness_s=10, early_s=1)",
    'name="step")',
    'name="step").filter("is_final").map(lambda r: dict(key=r.key, value=r.value, start=r.start, end=r.end))',
)
WINDOWS = [
    LARGER_WINDOW,
    Edit("offset", ANY, "(60)", "(60, offset_s=30)"),
    FIELD,
    GETTER,
    *UPDATES,
    Edit("size-as-float", KEEP, "(60", "(60.0", one_way=True),
    EARLY,
]
WINDOW = 'a.key_by("user").window({}, lateness_s=10).{}'
FOLD = 'aggregate(0, lambda total, row: total + row["cents"], name="step")'
NUMBERS = '.map(lambda r: dict(key=r.key, value=[row["n"] for row in r.value], start=r.start, end=r.end))'
MERGE = Edit("merge", ANY, ', name="step"', ', merge=operator.add, name="step"')
IN_PLACE = Edit("in-place", KEEP, ', name="step"', ', in_place=True, name="step"')

add_job(
    "tumbling-sum",
    WINDOW.format("Tumbling(60)", 'sum("cents", name="step")'),
    *WINDOWS,
    OTHER_INPUT,
    Edit("to-sliding", ANY, "Tumbling(60)", "Sliding(60, 30)"),
    Edit("to-max", ANY, ".sum(", ".max(", one_way=True),
    Edit("to-min", ANY, ".sum(", ".min(", one_way=True),
    Edit("to-mean", ANY, ".sum(", ".mean("),
    Edit("no-key", ANY, '.key_by("user")', ""),
    Edit("lateness-0", ANY, "lateness_s=10", "lateness_s=0"),
)

add_job(
    "tumbling-aggregate", WINDOW.format("Tumbling(60)", FOLD), *WINDOWS, MERGE, IN_PLACE, DISK, has_common_edits=False
)

add_job("tumbling-collect", WINDOW.format("Tumbling(60)", 'collect(name="step")') + NUMBERS, LARGER_WINDOW)

add_job(
    "tumbling-last",
    WINDOW.format("Tumbling(60)", 'last("cents", name="step")'),
    FIELD,
    GETTER,
    EARLY,
    DISK,
    Edit("to-first", ANY, ".last(", ".first("),
    has_common_edits=False,
)
WINDOW_NUMBER = '.map(lambda r: dict(key=r.key, value=r.value["n"], start=r.start))'

add_job(
    "tumbling-max-by",
    WINDOW.format("Tumbling(60)", 'max_by("cents", name="step")') + WINDOW_NUMBER,
    FIELD,
    LARGER_WINDOW,
    DISK,
    Edit("to-min-by", ANY, ".max_by(", ".min_by("),
    has_common_edits=False,
)

add_job(
    "sliding-reduce",
    WINDOW.format("Sliding(60, 20)", REDUCE) + WINDOW_NUMBER,
    TO_AGGREGATE,
    DISK,
    has_common_edits=False,
)

add_job("tumbling-agg", WINDOW.format("Tumbling(60)", AGG), *OF_AGG, LARGER_WINDOW, DISK, has_common_edits=False)

QUANTILES = 'agg({"rows": "count", "middle": ("cents", "median")}, name="step")'
OF_QUANTILES = [
    FIELD,
    EARLY,
    DISK,
    Edit("add-quantile", ANY, '"rows": "count"', '"rows": "count", "high": ("cents", 0.9)'),
    Edit("to-quantile", ANY, '"median"', "0.9"),
    Edit("to-mean", ANY, '"median"', '"mean"'),
]

add_job("tumbling-quantiles", WINDOW.format("Tumbling(60)", QUANTILES), *OF_QUANTILES, has_common_edits=False)
add_job("sliding-quantiles", WINDOW.format("Sliding(60, 20)", QUANTILES), *OF_QUANTILES, has_common_edits=False)

add_job(
    "sliding-sum",
    WINDOW.format("Sliding(60, 20)", 'sum("cents", name="step")'),
    *WINDOWS,
    Edit("slide", ANY, ", 20)", ", 30)"),
)

add_job(
    "sliding-aggregate", WINDOW.format("Sliding(60, 20)", FOLD), *WINDOWS, MERGE, IN_PLACE, DISK, has_common_edits=False
)

add_job(
    "sliding-merged",
    WINDOW.format("Sliding(60, 20)", FOLD.replace("name", "merge=operator.add, name")),
    *WINDOWS,
    IN_PLACE,
    DISK,
    has_common_edits=False,
)

add_job(
    "sliding-collect",
    WINDOW.format("Sliding(60, 20)", 'collect(name="step")') + NUMBERS,
    DISK,
    Edit(
        "early", KEEP, "lateness_s=10)", "lateness_s=10, early_s=1)", 'name="step")', 'name="step").filter("is_final")'
    ),
    has_common_edits=False,
)

add_job(
    "sessions",
    WINDOW.format("Sessions(30)", 'sum("cents", name="step")'),
    FIELD,
    GETTER,
    Edit("gap", ANY, "(30)", "(15)"),
)

add_job(
    "last-n",
    'a.key_by("user").window(Last(3, every=2)).sum("cents", name="step")',
    FIELD,
    GETTER,
    Edit("count", ANY, "Last(3", "Last(4"),
    Edit("every", ANY, "every=2", "every=3"),
)

add_job(
    "days",
    WINDOW.format('Days("UTC")', 'sum("cents", name="step")'),
    Edit("zone", ANY, '"UTC"', '"Asia/Tokyo"'),
    Edit("start-hour", ANY, '"UTC"', '"UTC", start_hour=6'),
    Edit("to-weeks", ANY, "Days", "Weeks"),
    Edit("to-months", ANY, "Days", "Months"),
    has_common_edits=False,
)

add_job(
    "top",
    WINDOW.format("Tumbling(60)", 'top(2, name="step")')
    + ".map(lambda top: dict(best=str(sorted(top)), start=top.start))",
    Edit("n-up", KEEP, "top(2", "top(3"),
    LARGER_WINDOW,
    Edit("rename", KEEP, '"step"', '"best"', one_way=True),
)

add_job(
    "two-windows",
    WINDOW.format("Tumbling(30)", 'sum("cents", name="step")')
    + '.window(Tumbling(120), lateness_s=0).max("value", name="peak")',
    Edit("second-size", ANY, "(120)", "(60)"),
    Edit("first-size", ANY, "(30)", "(60)"),
    Edit("second-field", ANY, 'max("value"', 'max("start"', one_way=True),
)

PAIRS = '.map(lambda p: dict(left=p.left["n"], right=p.right and p.right["n"]))'
AFTER = '.key_by("key").window(Tumbling(60), lateness_s=0).count(name="after")'
SWAP = Edit("swap-sides", ANY, '(a.key_by("user").', '(b.key_by("user").', "join(b.key", "join(a.key", one_way=True)
RESULT_TIME = Edit("result-time", ANY, 'name="step"', 'result_time="left", name="step"')
JOINS = [
    *JOIN_RANGES,
    RESULT_TIME,
    Edit("match-none", KEEP, 'name="step"', 'match_none=False, name="step"', one_way=True),
    SWAP,
    Edit("right-key", ANY, 'b.key_by("user")', 'b.key_by("item")', one_way=True),
]
FAIR_RANGES = [edit.with_kind(MIXED) for edit in JOIN_RANGES]  # a later window counts pairs of both ranges
JOIN = 'a.key_by("user").{}(b.key_by("user"), (-20, 20), lateness_s=10, name="step")'

add_job("join", JOIN.format("join") + PAIRS, *JOINS, Edit("to-left", ANY, ".join(", ".left_join("))

add_job("left-join", JOIN.format("left_join") + PAIRS, *JOINS)

add_job(
    "outer-join",
    JOIN.format("outer_join") + '.map(lambda p: dict(left=p.left and p.left["n"], right=p.right and p.right["n"]))',
    *JOINS,
    Edit("to-left", ANY, ".outer_join(", ".left_join("),
    DISK,
    has_common_edits=False,
)

add_job(
    "join-window",
    JOIN.format("left_join") + AFTER,
    *FAIR_RANGES,
    RESULT_TIME,
    DISK,
    STEP_LATENESS,
    has_common_edits=False,
)

add_job(
    "held-join-window",
    JOIN.format("left_join").replace("name=", 'result_time="left", name=') + AFTER,
    *FAIR_RANGES,
    DISK,
    Edit("to-inner", ANY, ".left_join(", ".join("),
    STEP_LATENESS,
    has_common_edits=False,
)

add_job(
    "mapped-join",
    'a.map(dict).key_by("user").left_join(b.map(dict).key_by("user"), (-20, 20), lateness_s=10)' + PAIRS,
    Edit("swap-sides", ANY, "(a.map", "(b.map", "join(b.map", "join(a.map", one_way=True),
    has_common_edits=False,
)

add_job(
    "one-source-join",
    'a.filter(lambda row: row["kind"] == "view").key_by("user")'
    '.join(a.filter(lambda row: row["kind"] != "view").key_by("user"), '
    "(-20, 20), lateness_s=10)" + PAIRS,
    Edit("swap-sides", ANY, '] == "', '] @ "', '] != "', '] == "', '] @ "', '] != "', one_way=True),
    has_common_edits=False,
)

add_job(
    "asof",
    'a.key_by("user").asof_join(b.key_by("user"), lateness_s=10)' + PAIRS,
    SWAP,
    Edit("to-latest", MIXED, "asof_join", "latest_join", ", lateness_s=10", ""),
    Edit("limit", MIXED, "lateness_s=10", "lateness_s=10, within_s=20"),
    Edit("long-limit", KEEP, "lateness_s=10", "lateness_s=10, within_s=5000"),
    Edit("tiebreak", KEEP, "lateness_s=10", 'lateness_s=10, tiebreak="n"'),
)

add_job(
    "asof-window",
    'a.key_by("user").asof_join(b.key_by("user"), lateness_s=10)' + AFTER.replace("=0", "=10"),
    Edit("to-latest", ANY, "asof_join", "latest_join", '"user"), lateness_s=10', '"user")'),
    has_common_edits=False,
)

add_job("latest", 'a.key_by("user").latest_join(b.key_by("user"))' + PAIRS, SWAP)

N = '.map(lambda row: {"n": row["n"]})'
SORTED = Edit("sorted", ANY, 'name="step"', 'lateness_s=10, name="step"')
TTL = [
    Edit("ttl", MIXED, 'name="step"', 'ttl_s=50, name="step"'),
    Edit("long-ttl", KEEP, 'name="step"', 'ttl_s=5000, name="step"'),
]
TTLS = [Edit("ttl-up", MIXED, "ttl_s=50", "ttl_s=100"), Edit("ttl-down", MIXED, "ttl_s=50", "ttl_s=20"), DISK]
CHANGE = (
    'map_with_state(lambda last, row: (row["cents"], {"n": row["n"], "change": row["cents"] - last}), 0, name="step")'
)

add_job("first", 'a.key_by("user").first(name="step")' + N, SORTED, *TTL)

add_job("first-ttl", 'a.key_by("user").first(ttl_s=50, name="step")' + N, *TTLS, SORTED, has_common_edits=False)

add_job(
    "first-sorted",
    'a.key_by("user", "item", "kind").first(lateness_s=10, name="step")' + N,
    Edit("unsorted", ANY, "lateness_s=10, ", ""),
)

add_job(
    "with-state",
    f'a.key_by("user").{CHANGE}',
    SORTED,
    *TTL,
    IN_PLACE,
    Edit("start", MIXED, "), 0, ", "), 5, ", one_way=True),
    Edit("no-name", KEEP, ', name="step"', ""),
)

add_job(
    "with-state-ttl",
    f'a.key_by("user").{CHANGE}'.replace("name=", "ttl_s=50, name="),
    *TTLS,
    IN_PLACE,
    has_common_edits=False,
)

add_job("with-state-sorted", f'a.key_by("user").{CHANGE}'.replace("name=", "lateness_s=10, name="), IN_PLACE, *TTL)

add_job(
    "debounce",
    'a.key_by("user").debounce(20, name="step").values()' + N,
    Edit("longer", KEEP, "debounce(20", "debounce(25"),
    Edit("remove", ANY, '.debounce(20, name="step")', ""),
    Edit("to-map", ANY, "debounce(20", "map(dict"),
    Edit("to-flat-map", ANY, "debounce(20", "flat_map(lambda row: [dict(row)]"),
    Edit("to-first", ANY, 'debounce(20, name="step").values()', 'first(name="step")'),
)

add_job(
    "debounce-window",
    'a.key_by("user").debounce(20, name="step").window(Tumbling(60), lateness_s=10).count(name="after")',
    DISK,
    Edit("remove", MIXED, '.debounce(20, name="step")', ""),
    Edit("to-map", MIXED, "debounce(20", "map(dict"),
    has_common_edits=False,
)
IS = 'lambda row: row["kind"] == '
MATCHES = ".map(lambda m: dict(key=m.key, start=m.start, end=m.end))"
WITHIN = [Edit("within-up", ANY, "within_s=70", "within_s=120"), Edit("within-down", ANY, "within_s=70", "within_s=20")]
PATTERNS = [
    *WITHIN,
    Edit("overlap", ANY, "within_s=70", "within_s=70, overlap=True"),
    Edit("condition", MIXED, '"buy"', '"cart"', one_way=True),
]

add_job(
    "pattern",
    f'a.key_by("user").match(Pattern("v", {IS}"view").then("c", {IS}"cart").then("p", {IS}"buy"), within_s=70, '
    'lateness_s=10, name="step")' + MATCHES,
    *PATTERNS,
    Edit("next", ANY, '.then("p"', '.next("p"'),
    Edit("times", ANY, '"view")', '"view", times=2)'),
    Edit("without", ANY, '.then("p"', f'.without({IS}"view").then("p"'),
)
ABSENT = f'a.key_by("user").match(Pattern("v", {IS}"view").without({IS}"buy"), within_s=70, lateness_s=10, name="step")'

add_job("pattern-absent", ABSENT + MATCHES, *PATTERNS, DISK, has_common_edits=False)

add_job("pattern-window", ABSENT + AFTER, *[edit.with_kind(MIXED) for edit in WITHIN], has_common_edits=False)

add_job(
    "enrich",
    'a.enrich(lambda users: {user: user.upper() for user in users}, on="user", name="step")'
    '.key_by("right").count(name="after")',
    Edit("cache", KEEP, 'on="user"', 'on="user", cache_s=5'),
    Edit("rename", KEEP, '"step"', '"names"'),
    keys=KEYED,
    has_common_edits=False,
)

add_job(
    "side",
    'a.map(lambda row, price: {"n": row["n"], "price": price}, '
    'side=Latest(b, load=lambda row: row["cents"]), name="step")',
    Edit("load", ANY, 'lambda row: row["cents"]', 'lambda row: row["n"]'),
    Edit("no-name", KEEP, ', name="step"', ""),
    Edit(
        "to-flat-map",
        KEEP,
        'a.map(lambda row, price: {"n": row["n"], "price": price}',
        'a.flat_map(lambda row, price: [{"n": row["n"], "price": price}]',
    ),
)

add_job(
    "batches",
    'a.map_batches(lambda rows: [dict(row) for row in rows], size=4, name="step").key_by("user").count(name="after")',
    Edit("size", KEEP, "size=4", "size=2"),
    Edit("rename", KEEP, '"step"', '"copy"'),
    keys=KEYED,
    has_common_edits=False,
)

add_job(
    "copy",
    "a" + N,
    Edit("add-state", KEEP, "# more", 'a.key_by("kind").count().write(out("more"), name="more")', new_sinks=("more",)),
    Edit("sink-name", KEEP, ', name="out"', ""),
    Edit("pattern", KEEP, '"a.jsonl"', '"a*.jsonl"'),
    Edit("source-name", KEEP, ', name="a"', ""),
    has_common_edits=False,
)

# A service is down when the deploy begins, so rows wait in the step that calls it.
CALLS = """\
def down(row):
    if @DOWN@ and row["n"] >= 6:
        raise RetryLater(5)


def tax(row):
    return {**row, "cents": row["cents"] * 2}


def check(row):
    down(row)
    return {"n": row["n"], "user": row["user"], "cents": row["cents"]}


"""
TAXED = 'a.map(tax).map(check, name="api")'
UNCHANGED = Edit("same", KEEP, "# more", "# less", one_way=True)
INSERT_MAP = Edit("insert-map", KEEP, "a.map(", "a.map(dict).map(", one_way=True)
MORE_TASKS = Edit("more-tasks", KEEP, 'name="api"', 'name="api", parallelism=2')
BRANCH_BETWEEN = Edit(
    "branch-between",
    KEEP,
    "# above",
    'taxed = a.map(tax)\ntaxed.write(out("more"), name="more")',
    "(a.map(tax).",
    "(taxed.",
    new_sinks=("more",),
)
WAITING = [
    UNCHANGED,
    INSERT_MAP,
    MORE_TASKS,
    Edit("rename", KEEP, '"api"', '"service"', one_way=True),
    Edit("blocking", KEEP, 'name="api"', 'name="api", blocking=True'),
    Edit("name-first", KEEP, "map(tax)", 'map(tax, name="tax")'),
    BRANCH_BETWEEN,
    Edit("keyed", KEEP, ".map(check", '.key_by("user").map(check'),
    DISK,
]

add_job("waiting", TAXED, *WAITING, has_common_edits=False, code=CALLS)

add_job(
    "waiting-unnamed",
    "a.map(tax).map(check)",
    UNCHANGED,
    INSERT_MAP,
    Edit("more-tasks", KEEP, "map(check)", "map(check, parallelism=2)"),
    has_common_edits=False,
    code=CALLS,
)

add_job(
    "waiting-lambda",
    "a.map(lambda row: check(row))",
    Edit(
        "branch-above",
        KEEP,
        "# above",
        'a.map(lambda row: {"n": -row["n"]}).write(out("more"), name="more")',
        new_sinks=("more",),
    ),
    Edit("insert-map", KEEP, "(a.map(", "(a.map(lambda row: row, parallelism=2).map("),
    has_common_edits=False,
    code=CALLS,
)

add_job(
    "waiting-keyed",
    'a.key_by("user").first(name="step").map(tax).map(check)'.replace('"user"', '"n"'),
    UNCHANGED,
    Edit("name-last", KEEP, "map(check)", 'map(check, name="api")'),
    Edit("map-before", KEEP, '(a.key_by("n")', '(a.map(tax).key_by("n")', '"step").map(tax)', '"step")'),
    Edit("key-lambda", KEEP, 'key_by("n")', 'key_by(lambda row: row["n"])'),
    has_common_edits=False,
    code=CALLS,
)

add_job(
    "waiting-sum",
    'a.key_by("user").sum("cents", name="step")'
    '.map(lambda pair: down({"n": pair[1] // 250}) or dict(key=pair[0], value=pair[1]))',
    UNCHANGED,
    *UPDATES,
    GETTER,
    keys=KEYED,
    has_common_edits=False,
    code=CALLS,
)

add_job(
    "waiting-enrich",
    'a.map(tax).enrich(lambda ns: {n: down({"n": n}) or n for n in ns}, on="n", name="api")'
    '.map(lambda p: dict(n=p.right, cents=p.left["cents"]))',
    UNCHANGED,
    MORE_TASKS,
    BRANCH_BETWEEN,
    has_common_edits=False,
    code=CALLS,
)
