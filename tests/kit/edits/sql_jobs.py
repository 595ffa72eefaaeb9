"""The jobs of the table that are written in SQL, and their edits."""

from kit.edits.table import ANY, KEEP, MIXED, Edit, Job

JOBS = []

SQL_TABLE = """\
CREATE TABLE {0} (n BIGINT{1}, "user" TEXT, item TEXT, kind TEXT, cents BIGINT, qty BIGINT, shop BIGINT,
  "at" BIGINT, ms BIGINT, sent BIGINT, t AS to_timestamp("at"), u AS to_timestamp(sent){2})
  WITH (connector = 'file', path = '{0}.jsonl', follow = true);
"""
WATERMARK = ", WATERMARK FOR t AS t - INTERVAL 10 SECOND"
SQLITE = "connector = 'sqlite', url = 'sqlite:///out.db'"
SETTINGS = [
    Edit("disk", KEEP, "-- settings", "SET topology.state.memory.mb = 16;"),
    Edit("tasks", KEEP, "-- settings", "SET parallelism = 3;"),
    Edit("lateness-up", KEEP, "INTERVAL 10 SECOND", "INTERVAL 40 SECOND"),
]
OF_SQL = [
    *SETTINGS,
    Edit("time-unit", KEEP, 't AS to_timestamp("at")', "t AS to_timestamp(ms / 1000)", one_way=True),
    Edit("time-field", MIXED, 't AS to_timestamp("at")', "t AS to_timestamp(sent)"),
    Edit("add-column", KEEP, "sent BIGINT,", "sent BIGINT, note TEXT,", one_way=True),
    Edit("column-order", KEEP, "cents BIGINT, qty BIGINT", "qty BIGINT, cents BIGINT", one_way=True),
    Edit("column-type", ANY, "cents BIGINT, qty", "cents DOUBLE, qty", one_way=True),
    Edit(
        "add-insert",
        KEEP,
        "-- above",
        f"CREATE TABLE more (kind TEXT PRIMARY KEY, v BIGINT) WITH ({SQLITE});\n"
        "INSERT INTO more SELECT kind, count(*) FROM a GROUP BY kind;",
        new_sinks=("more",),
    ),
]


def add_job(name, columns, query, *edits, key="", has_source_key=False, has_common_edits=True):
    """Add a script whose `query` fills the table `out`, which has these `columns`."""
    tables = ["a", "b"] if " b " in query or "(b," in query else ["a"]
    constraints = (" PRIMARY KEY", "") if has_source_key else ("", WATERMARK)
    text = "-- settings\n" + "".join(SQL_TABLE.format(table, *constraints) for table in tables)
    keys = {"more": ("kind",)}
    if key:
        keys["out"] = tuple(key.split(", "))
        text += f"CREATE TABLE out ({columns}, PRIMARY KEY ({key})) WITH ({SQLITE});\n"
    else:
        text += f"CREATE TABLE out ({columns}) WITH (connector = 'file', path = 'out');\n"
    text += "-- above\n" + (query if "INSERT" in query else f"INSERT INTO out {query};\n")
    common_edits = OF_SQL if has_common_edits else []
    JOBS.append(Job(f"sql.{name}", text, [*edits, *common_edits], keys))


BY_ITEM = Edit("key-field", ANY, 'SELECT "user"', "SELECT item", one_way=True)
AGGREGATES = [
    Edit("field", ANY, "sum(cents)", "sum(qty)", one_way=True),
    Edit("to-max", ANY, "sum(cents)", "max(cents)", one_way=True),
    Edit("inside", ANY, "sum(cents)", "sum(cents * qty)", one_way=True),
]
OUTSIDE = Edit("outside", KEEP, "sum(cents)", "sum(cents) * 2")
WHERE = Edit("where", MIXED, " GROUP BY", " WHERE qty > 1 GROUP BY")
KEYS = [BY_ITEM, Edit("key-expression", ANY, 'SELECT "user"', 'SELECT upper("user")', one_way=True)]
TOTALS = [
    *AGGREGATES,
    OUTSIDE,
    Edit("filter-clause", MIXED, "sum(cents)", "sum(cents) FILTER (qty > 1)", one_way=True),
    WHERE,
    *KEYS,
    Edit("alias", KEEP, "sum(cents)", "sum(cents) AS total", one_way=True),
    Edit(
        "swap-aggregates",
        KEEP,
        "v BIGINT, w BIGINT",
        "w BIGINT, v BIGINT",
        "sum(cents), sum(qty)",
        "sum(qty), sum(cents)",
        one_way=True,
    ),
    Edit("add-aggregate", ANY, "w BIGINT", "w BIGINT, x BIGINT", "sum(qty)", "sum(qty), max(n)"),
]
VIEW = [
    Edit("view-field", ANY, "cents AS amount", "qty AS amount", one_way=True),
    Edit("view-key", ANY, '"user" AS who', "item AS who", one_way=True),
    Edit("view-name", KEEP, "paid", "sold", one_way=True),
    Edit("view-column-name", KEEP, "amount", "money", one_way=True),
]
PAID = 'CREATE VIEW paid AS SELECT "user" AS who, cents AS amount, t FROM a;\nINSERT INTO out '

add_job(
    "totals",
    "k TEXT, v BIGINT, w BIGINT",
    'SELECT "user", sum(cents), sum(qty) FROM a GROUP BY 1',
    *TOTALS,
    Edit("having", KEEP, "GROUP BY 1", "GROUP BY 1 HAVING count(*) > 0"),
    key="k",
)

add_job(
    "totals-view",
    "k TEXT, v BIGINT",
    PAID + "SELECT who, sum(amount) FROM paid GROUP BY 1;",
    *VIEW,
    key="k",
    has_common_edits=False,
)

add_job(
    "totals-int-key",
    "k TEXT, v BIGINT",
    "SELECT shop, sum(cents) FROM a GROUP BY 1",
    Edit("key-type", ANY, "shop BIGINT", "shop TEXT"),
    Edit("key-narrower", KEEP, "shop BIGINT", "shop INTEGER"),
    key="k",
    has_common_edits=False,
)

add_job(
    "totals-two-keys",
    "k TEXT, l TEXT, v BIGINT",
    'SELECT "user", item, sum(cents) FROM a GROUP BY "user", item',
    Edit("key-order", KEEP, 'BY "user", item', 'BY item, "user"', one_way=True),
    key="k, l",
    has_common_edits=False,
)

add_job(
    "updating-totals",
    "k TEXT, v BIGINT, w BIGINT",
    'SELECT "user", sum(cents), sum(qty) FROM a GROUP BY 1',
    *TOTALS,
    key="k",
    has_source_key=True,
)

add_job(
    "count-distinct",
    "k TEXT, v BIGINT",
    'SELECT "user", count(DISTINCT item) FROM a GROUP BY 1',
    BY_ITEM,
    Edit("field", ANY, "DISTINCT item", "DISTINCT kind", one_way=True),
    WHERE,
    key="k",
)
IN_WINDOWS = "k TEXT, s DOUBLE, v BIGINT, w BIGINT"
WINDOWED = 'SELECT "user", epoch(window_start), sum(cents), sum(qty) FROM {} GROUP BY 1, window_start, window_end'
TUMBLE = "TUMBLE(a, t, INTERVAL 60 SECOND)"

add_job(
    "tumble",
    IN_WINDOWS,
    WINDOWED.format(TUMBLE),
    *TOTALS,
    Edit("size-up", ANY, "60 SECOND", "120 SECOND"),
    Edit("size-spelling", KEEP, "60 SECOND", "1 MINUTE", one_way=True),
    Edit("offset", ANY, "60 SECOND", "60 SECOND, INTERVAL 30 SECOND"),
    Edit("having", ANY, "window_end;", "window_end HAVING sum(cents) > 1500;"),
    Edit("other-time", ANY, "FOR t AS t", "FOR u AS u", "(a, t,", "(a, u,"),
)

add_job(
    "tumble-view",
    "k TEXT, s DOUBLE, v BIGINT",
    PAID
    + "SELECT who, epoch(window_start), sum(amount) FROM TUMBLE(paid, t, INTERVAL 60 SECOND) GROUP BY 1, window_start;",
    *VIEW,
    has_common_edits=False,
)

add_job(
    "tumble-median",
    IN_WINDOWS,
    WINDOWED.format(TUMBLE).replace("sum(qty)", "median(qty)"),
    *AGGREGATES,
    OUTSIDE,
    *KEYS,
    Edit("to-mode", KEEP, "median(qty)", "quantile_disc(qty, 0.9)", one_way=True),
    has_common_edits=False,
)

add_job(
    "hop",
    IN_WINDOWS,
    WINDOWED.format("HOP(a, t, INTERVAL 20 SECOND, INTERVAL 60 SECOND)"),
    *AGGREGATES,
    Edit("size-up", ANY, "60 SECOND", "120 SECOND"),
    Edit("slide", ANY, "20 SECOND", "30 SECOND"),
)

add_job(
    "session",
    IN_WINDOWS,
    WINDOWED.format("SESSION(a, t, INTERVAL 30 SECOND)"),
    *AGGREGATES,
    WHERE,
    *KEYS,
    Edit("gap", ANY, "30 SECOND", "15 SECOND"),
)

add_job(
    "window-top",
    "k TEXT, s DOUBLE, v BIGINT",
    f'SELECT "user", epoch(window_start), sum(cents) AS v FROM {TUMBLE} GROUP BY 1, window_start, window_end '
    "QUALIFY rank() OVER (PARTITION BY window_end ORDER BY v DESC) <= 1",
    Edit("n-up", ANY, "<= 1", "<= 2"),
    Edit("direction", ANY, "v DESC", "v ASC", one_way=True),
    has_common_edits=False,
)
INTERVAL = (
    'SELECT a.n, b.n FROM a JOIN b ON a."user" = b."user" '
    "AND b.t BETWEEN a.t - INTERVAL 20 SECOND AND a.t + INTERVAL 20 SECOND"
)
CONDITION = Edit("condition", ANY, ' = b."user"', ' = b."user" AND a.n + b.n > 110')
JOINS = [
    Edit("key-field", ANY, 'a."user" = b."user"', "a.item = b.item", one_way=True),
    Edit("key-sides", KEEP, 'a."user" = b."user"', 'b."user" = a."user"', one_way=True),
    Edit("more-columns", ANY, "SELECT a.n, b.n", "SELECT a.n, b.n + b.cents"),
    Edit("computed", KEEP, "SELECT a.n, b.n", "SELECT a.n, b.n * 2", one_way=True),
]
RANGES = [
    Edit("range-up", ANY, "+ INTERVAL 20", "+ INTERVAL 45"),
    Edit("range-back", ANY, "- INTERVAL 20", "- INTERVAL 45"),
]
SWAP_TABLES = Edit("swap-tables", ANY, "FROM a JOIN b", "FROM b JOIN a", one_way=True)

add_job(
    "interval-join",
    "l BIGINT, r BIGINT",
    INTERVAL,
    *JOINS,
    CONDITION,
    *RANGES,
    SWAP_TABLES,
    Edit("to-left", ANY, "a JOIN", "a LEFT JOIN"),
    Edit("to-full", ANY, "a JOIN", "a FULL JOIN"),
)

add_job(
    "left-interval-join",
    "l BIGINT, r BIGINT",
    INTERVAL.replace("JOIN", "LEFT JOIN"),
    *RANGES,
    CONDITION,
    *SETTINGS,
    Edit("swap-tables", ANY, "FROM a LEFT JOIN b", "FROM b LEFT JOIN a", one_way=True),
    Edit("to-right", ANY, "LEFT JOIN", "RIGHT JOIN"),
    has_common_edits=False,
)

add_job(
    "join", "l BIGINT, r BIGINT", 'SELECT a.n, b.n FROM a JOIN b ON a."user" = b."user"', *JOINS, CONDITION, SWAP_TABLES
)

add_job(
    "asof",
    "l BIGINT, r BIGINT",
    'SELECT a.n, b.n FROM a ASOF JOIN b ON a."user" = b."user" AND a.t >= b.t',
    *JOINS,
    Edit("to-left", ANY, "ASOF JOIN", "ASOF LEFT JOIN"),
    Edit("strict", ANY, ">= b.t", "> b.t"),
    Edit("limit", MIXED, ">= b.t", ">= b.t AND b.t >= a.t - INTERVAL 20 SECOND"),
    Edit("long-limit", KEEP, ">= b.t", ">= b.t AND b.t >= a.t - INTERVAL 7 DAY"),
    Edit("swap-tables", ANY, "a ASOF JOIN b", "b ASOF JOIN a", "a.t >= b.t", "b.t >= a.t", one_way=True),
)

add_job(
    "top",
    "n BIGINT, k TEXT",
    'SELECT n, "user" FROM a QUALIFY row_number() OVER (PARTITION BY "user" ORDER BY cents DESC) <= 2',
    Edit("n-up", ANY, "<= 2", "<= 3"),
    Edit("direction", ANY, "cents DESC", "cents ASC", one_way=True),
    Edit("by", ANY, "cents DESC", "qty DESC", one_way=True),
    Edit("partition", ANY, 'BY "user"', "BY item", one_way=True),
    key="n",
)

add_job(
    "distinct",
    "k TEXT, l TEXT",
    'SELECT DISTINCT "user", item FROM a',
    Edit("field", ANY, '"user", item FROM', '"user", kind FROM', one_way=True),
    Edit("where", MIXED, "item FROM a", "item FROM a WHERE qty > 1"),
    key="k, l",
)

add_job(
    "deduplicate",
    "n BIGINT",
    'SELECT n FROM a QUALIFY row_number() OVER (PARTITION BY "user" ORDER BY t) = 1',
    Edit("partition", ANY, 'BY "user"', "BY item", one_way=True),
    Edit("n-up", ANY, "= 1", "<= 2"),
    Edit("by-time", ANY, 'BY "user"', 'BY "user", t'),
)

add_job(
    "over",
    "n BIGINT, v BIGINT",
    'SELECT n, sum(cents) OVER (PARTITION BY "user" ORDER BY t ROWS 1 PRECEDING) FROM a',
    *AGGREGATES,
    Edit("frame", ANY, "ROWS 1", "ROWS 3"),
    Edit("unbounded", ANY, "ROWS 1", "ROWS UNBOUNDED"),
    Edit("partition", ANY, 'BY "user"', "BY item", one_way=True),
)

add_job(
    "not-exists",
    "n BIGINT",
    'SELECT n FROM a WHERE NOT EXISTS (SELECT 1 FROM b WHERE b."user" = a."user" AND b.cents > 17)',
    Edit("exists", ANY, "NOT EXISTS", "EXISTS"),
    Edit("inner-filter", MIXED, "> 17", "> 15"),
    key="n",
    has_common_edits=False,
)
ONE = (
    f"INSERT INTO out SELECT 'cents', epoch(window_start), sum(cents) FROM {TUMBLE} "
    "WHERE shop = 0 GROUP BY window_start;\n"
)
TWO = ONE.replace("'cents'", "'other'").replace("shop = 0", "shop = 1")
THREE = ONE.replace("'cents'", "'large'").replace("shop = 0", "cents > 500")

add_job(
    "two-inserts",
    "k TEXT, s DOUBLE, v BIGINT",
    ONE + TWO,
    Edit("reorder", KEEP, ONE + TWO, TWO + ONE, one_way=True),
    Edit("insert-above", ANY, ONE, THREE + ONE),
    Edit("insert-below", MIXED, TWO, TWO + THREE),
    has_common_edits=False,
)
ONE, TWO, THREE = [text.removeprefix("INSERT INTO out ").removesuffix(";\n") for text in (ONE, TWO, THREE)]
ALL = "\nUNION ALL "

add_job(
    "union",
    "k TEXT, s DOUBLE, v BIGINT",
    ONE + ALL + TWO,
    Edit("reorder", KEEP, ONE + ALL + TWO, TWO + ALL + ONE, one_way=True),
    Edit("insert-above", ANY, ONE, THREE + ALL + ONE),
    Edit("insert-below", MIXED, TWO, TWO + ALL + THREE),
    has_common_edits=False,
)
VIEWS = """\
CREATE VIEW views AS SELECT "user" AS k, count(*) AS c FROM a WHERE kind = 'view' GROUP BY 1;
CREATE VIEW buys AS SELECT "user" AS k, count(*) AS c FROM a WHERE kind <> 'view' GROUP BY 1;
INSERT INTO out SELECT views.k, views.c, buys.c FROM views JOIN buys ON views.k = buys.k;
"""

add_job(
    "two-views",
    "k TEXT, v BIGINT, w BIGINT",
    VIEWS,
    Edit("swap-tables", ANY, "views JOIN buys", "buys JOIN views", one_way=True),
    key="k",
    has_common_edits=False,
)
VIEWS = f"""\
CREATE VIEW views AS SELECT window_end AS e, count(*) AS c FROM {TUMBLE} WHERE kind = 'view' GROUP BY 1;
CREATE VIEW buys AS SELECT window_end AS e, count(*) AS c FROM {TUMBLE} WHERE kind <> 'view' GROUP BY 1;
INSERT INTO out SELECT epoch(views.e), views.c, buys.c FROM views JOIN buys ON views.e = buys.e;
"""

add_job(
    "two-window-views",
    "s DOUBLE, v BIGINT, w BIGINT",
    VIEWS,
    Edit("swap-tables", ANY, "views JOIN buys", "buys JOIN views", one_way=True),
    Edit("to-left", ANY, "views JOIN", "views LEFT JOIN"),
    has_common_edits=False,
)
