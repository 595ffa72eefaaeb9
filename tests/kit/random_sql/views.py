"""Random views, each on top of tables or earlier views."""

from dataclasses import dataclass, replace
from itertools import count

from kit.random_sql.expressions import NUMBERS, Expressions, Value, join_sql
from kit.random_sql.records import APPENDING, COLUMNS, STATIC, UPDATING

WINDOW_START = Value("window_start", "timestamp")
WINDOW_END = Value("window_end", "timestamp")


@dataclass(frozen=True)
class View:
    """A view, or a table if it has no `sql`."""

    name: str
    kinds: dict  # of its columns, by their names
    sql: str = ""
    reference_sql: str = ""  # for DuckDB, which has no time windows
    inputs: tuple = ()
    time: str = ""  # the column that follows the watermark
    changes: bool = False
    waits: bool = False  # its rows may be incomplete until the watermark passes

    @property
    def columns(self):
        return [Value(name, kind) for name, kind in self.kinds.items()]

    def columns_as(self, alias):
        return [Value(f"{alias}.{name}", kind) for name, kind in self.kinds.items()]

    def lineage(self):
        """All that it reads and then itself, each once and after its own inputs."""
        views = {view.name: view for source in self.inputs for view in source.lineage()}
        return [*views.values(), self]


KINDS = {name: column.kind for name, column in COLUMNS.items()}
TABLES = {
    **{name: View(name, KINDS, time="ts") for name in APPENDING},
    **{name: View(name, KINDS, changes=True) for name in UPDATING},
    **{name: View(name, KINDS) for name in STATIC},
}


class Views(Expressions):
    """Draws a chain of views. Each method that makes one takes the `source` on which it builds."""

    def __init__(self, dice):
        super().__init__(dice)
        self.chain = []
        self.column_numbers = count(1)

    def draw(self):
        """Return the last view of the chain."""
        view = TABLES[self.pick("events", "events", "orders", "orders")]
        for _ in range(self.pick(1, 1, 1, 2, 2, 3)):
            weights = self._weigh_makers(view)
            (make,) = self.dice.choices(list(weights), list(weights.values()))
            view = make(view)
            self.chain.append(view)
        return view

    def _weigh_makers(self, source):
        weights = {self.group: 9, self.top: 4, self.join: 4, self.several_joins: 3, self.subquery: 3}
        weights |= {self.over: 2, self.set_operation: 2, self.project: 1, self.distinct: 1}
        if "list" in source.kinds.values():
            weights[self.unnest] = 1
        if source.time:
            weights |= {self.interval_join: 3, self.asof_join: 2, self.running: 2}
        if (source.time or "ts" in source.kinds) and "window_end" not in source.kinds:
            weights |= {self.window: 3, self.session: 3}
        return weights

    def _select(self, inputs, values, rest, *, head="SELECT", time=None, changes=False, waits=False):
        """The view `head values rest`. `time` is one more value, which follows the watermark."""
        values = list(dict.fromkeys([*values, time])) if time else values
        names = [self._name_column(value) for value in values]
        items = ", ".join(f"{value.sql} AS {name}" for value, name in zip(values, names, strict=True))
        sql = f"{head} {items} {rest}".strip()
        changes = changes or any(source.changes for source in inputs)
        return View(
            name=f"v{len(self.chain) + 1}",
            kinds={name: value.kind for name, value in zip(names, values, strict=True)},
            sql=sql,
            reference_sql=sql,
            inputs=tuple(inputs),
            time=names[values.index(time)] if time and not changes else "",
            changes=changes,
            waits=waits or any(source.waits for source in inputs),
        )

    def _name_column(self, value):
        return value.sql if value == WINDOW_END else f"c{next(self.column_numbers)}"

    def _time_of(self, source, prefix=""):
        return Value(prefix + source.time, "timestamp") if source.time else None

    def _second_input(self):
        """It may be the first one again, or a view that is then used twice."""
        return self.pick(*TABLES.values(), *self.chain, *self.chain)

    def _maybe_where(self, columns):
        return f"WHERE {self.condition(columns)}" if self.chance(0.25) else ""

    def _partition(self, source):
        keys = self.keys(source.columns, self.pick(0, 1, 1, 2))
        return f"PARTITION BY {join_sql(keys)}" if keys else ""

    def project(self, source):
        values = [self.value(source.columns) for _ in range(4)]
        rest = f"FROM {source.name} WHERE {self.condition(source.columns)}"
        return self._select([source], values, rest, time=self._time_of(source))

    def distinct(self, source):
        keys = self.keys(source.columns, self.pick(1, 2, 3))
        return self._select([source], keys, f"FROM {source.name}", head="SELECT DISTINCT", changes=True)

    def unnest(self, source):
        values = [*self.sample(source.columns), Value("tag", "text")]
        rest = f"FROM {source.name}, unnest({self.value(source.columns, ['list']).sql}) AS u(tag)"
        return self._select([source], values, rest, time=self._time_of(source))

    def group(self, source):
        bounds = [WINDOW_END] if source.time == "window_end" and self.chance(0.6) else []
        return self._group(source, f"{source.name} {self._maybe_where(source.columns)}", bounds)

    def _group(self, source, rows_sql, bounds, plain_keys=None):
        """Group by the `bounds` of a window and by random keys, which may be in grouping sets, or by `plain_keys`."""
        keys = self.keys(source.columns, self.pick(0, 1, 1, 1, 2)) if plain_keys is None else plain_keys
        keys = [key for key in keys if key not in bounds]
        groups = [key.sql for key in keys]
        if keys and plain_keys is None and self.chance(0.2):
            sets = ", ".join(f"({group})" for group in groups)
            groups = [
                self.pick(f"ROLLUP ({join_sql(keys)})", f"CUBE ({join_sql(keys)})", f"GROUPING SETS ({sets}, ())")
            ]
        rest = f"FROM {rows_sql}"
        if bounds or groups:
            rest += " GROUP BY " + ", ".join([*[bound.sql for bound in bounds], *groups])
        if self.chance(0.2):
            distinct = f"count(DISTINCT {self.value(source.columns).sql}) > 1"
            largest = f"max({self.value(source.columns, NUMBERS).sql}) > 2"
            rest += f" HAVING {self.pick('count(*) > 1', 'count(*) % 2 = 1', distinct, largest)}"
        values = [*bounds, *keys, *self.aggregates(source.columns)]
        time = WINDOW_END if bounds else None
        return self._select([source], values, rest, time=time, changes=not bounds, waits=bool(bounds and source.time))

    def window(self, source):
        time = source.time or "ts"
        step_s = self.pick(5, 10, 60, 600)
        hops = self.pick(1, 1, 2, 3)
        size = f"INTERVAL {step_s * hops} SECOND"
        call = f"TUMBLE({source.name}, {time}, {size})"
        if hops > 1:
            call = f"HOP({source.name}, {time}, INTERVAL {step_s} SECOND, {size})"
        start = f"make_timestamp((epoch_us({time}) // {step_s}000000 - back) * {step_s}000000)"
        bounds = f"{start} AS window_start, window_start + {size} AS window_end"
        reference = f"(SELECT *, {bounds} FROM {source.name}, range({hops}) AS hops(back))"
        view = self._group(source, call, self.pick([WINDOW_START, WINDOW_END], [WINDOW_END]))
        return replace(view, reference_sql=view.sql.replace(call, reference))

    def session(self, source):
        time = source.time or "ts"
        gap = f"INTERVAL {self.pick(1, 3, 10, 30, 300)} SECOND"
        keys = [key for key in self.sample(source.columns) if key.sql != time][: self.pick(0, 1, 1, 1, 2)]
        call = f"SESSION({source.name}, {time}, {gap})"
        partition = f"PARTITION BY {join_sql(keys) or '1 + 0'}"
        in_order = f"OVER ({partition} ORDER BY {time})"
        marked = f"SELECT *, coalesce({time} >= lag({time}) {in_order} + {gap}, true)::INT AS is_new FROM {source.name}"
        numbered = f"SELECT *, sum(is_new) {in_order} AS visit FROM ({marked})"
        whole = f"OVER ({partition}, visit)"
        bounds = f"min({time}) {whole} AS window_start, max({time}) {whole} + {gap} AS window_end"
        view = self._group(source, call, [WINDOW_START, WINDOW_END], plain_keys=keys)
        return replace(view, reference_sql=view.sql.replace(call, f"(SELECT *, {bounds} FROM ({numbered}))"))

    def top(self, source):
        values = self.sample(source.columns)
        limit = self.pick(1, 1, 2, 3, 10, 50)
        order = self.order(source.columns, tie_breakers=values)
        rest = f"FROM {source.name} {self._maybe_where(source.columns)}"
        head = "SELECT"
        form = self.pick("row_number", "row_number", "rank", "dense_rank", "LIMIT", "LIMIT", "DISTINCT ON")
        if form == "LIMIT":
            rest += f" {order} LIMIT {limit} {self.pick('', '', 'OFFSET 2')}"
        elif form == "DISTINCT ON":
            head = f"SELECT DISTINCT ON ({join_sql(self.keys(source.columns, 1))})"
            rest += f" {order}"
        else:
            order = order if form == "row_number" else self.order(source.columns)
            rank = Value(f"{form}() OVER ({self._partition(source)} {order})", "integer")
            rest += f" QUALIFY {rank.sql} {self.pick('<=', '<=', '<=', '=', '<')} {limit}"
            if self.chance(0.6):
                values.append(rank)
        return self._select([source], values, rest, head=head, changes=True, waits=_sorts_by_time(source, rest))

    def over(self, source):
        values = self.sample(source.columns)
        partition = self._partition(source)
        loose = f"{partition} {self.order(values)}"  # other columns would tell apart the rows that tie in `exact`
        exact = f"{partition} {self.order(source.columns, tie_breakers=values)}"
        value = self.value(values)
        number = self.value(values, NUMBERS)
        by_position = [
            Value(f"lead({value.sql}, 2) OVER ({exact})", value.kind),
            Value(f"ntile(3) OVER ({exact})", "integer"),
            Value(f"sum({number.sql}) OVER ({exact} ROWS BETWEEN 2 PRECEDING AND 1 FOLLOWING)", number.kind),
        ]
        by_value = [
            Value(f"sum({number.sql}) OVER ({partition})", number.kind),
            Value(f"count(DISTINCT {value.sql}) OVER ({partition})", "integer"),
            Value(f"max({value.sql}) OVER ({loose})", value.kind),
            Value(f"dense_rank() OVER ({loose})", "integer"),
        ]
        calls = self._choose_calls(by_position, by_value)
        waits = _sorts_by_time(source, join_sql(calls))
        return self._select([source], [*values, *calls], f"FROM {source.name}", changes=True, waits=waits)

    def running(self, source):
        values = self.sample(source.columns)
        loose = f"{self._partition(source)} ORDER BY {source.time}"
        exact = f"{loose}, {join_sql(values)}"
        recent = f"{loose} RANGE INTERVAL {self.pick(5, 60)} SECOND PRECEDING"
        value = self.value(values)
        number = self.value(values, NUMBERS)
        by_position = [
            Value(f"lag({value.sql}) OVER ({exact})", value.kind),
            Value(f"row_number() OVER ({exact})", "integer"),
            Value(f"sum({number.sql}) OVER ({exact} ROWS 3 PRECEDING)", number.kind),
            Value(f"last_value({value.sql} IGNORE NULLS) OVER ({exact})", value.kind),
        ]
        by_value = [
            Value(f"sum({number.sql}) OVER ({loose})", number.kind),
            Value(f"rank() OVER ({loose})", "integer"),
            Value(f"count(DISTINCT {value.sql}) OVER ({recent})", "integer"),
            Value(f"min({number.sql}) OVER ({recent})", number.kind),
        ]
        values += self._choose_calls(by_position, by_value)
        return self._select([source], values, f"FROM {source.name}", time=self._time_of(source), waits=True)

    def _choose_calls(self, by_position, by_value):
        """Two calls that go by position could each break the ties of equal rows in another way."""
        return self.dice.sample(by_position, self.pick(0, 1)) + self.dice.sample(by_value, self.pick(1, 2))

    def join(self, source):
        return self._join(source, self._second_input())

    def interval_join(self, source):
        other = self.pick(TABLES["clicks"], TABLES["clicks"], source)
        range_s = self.pick((0, 10), (-5, 5), (-60, 0), (1, 120), (0, 0), (-600, 600))
        low, high = [f"a.{source.time} + INTERVAL ({seconds}) SECOND" for seconds in range_s]
        return self._join(source, other, f" AND b.{other.time} BETWEEN {low} AND {high}")

    def _join(self, source, other, time_bound=""):
        left = source.columns_as("a")
        right = other.columns_as("b")
        kind = self.pick("INNER", "INNER", "LEFT", "LEFT", "RIGHT", "FULL", "SEMI", "ANTI")
        values = self.sample(left, 3) + ([] if kind in ("SEMI", "ANTI") else self.sample(right, 3))
        on = self.join_condition(left, right) + time_bound
        rest = f"FROM {source.name} AS a {kind} JOIN {other.name} AS b ON {on}"
        if kind == "INNER" and self.chance(0.4):
            rest = f"FROM {source.name} AS a, {other.name} AS b WHERE {on}"
        time = self._time_of(source, "a.") if time_bound and kind not in ("RIGHT", "FULL") else None
        changes = not time_bound and kind != "INNER"
        waits = bool(source.time and other.time)  # equal times are a bound too
        return self._select([source, other], values, rest, time=time, changes=changes, waits=waits)

    def several_joins(self, source):
        """Three tables in any order. One is static, and its condition may come long after it."""
        inputs = [source, TABLES[self.pick(*STATIC)], TABLES[self.pick(*STATIC, "users")]]
        a, b, c = [view.columns_as(alias) for view, alias in zip(inputs, "abc", strict=True)]
        on_b = self.join_condition(b, self.pick(a, c))
        on_c = self.join_condition(c, a)
        items = [f"{view.name} AS {alias}" for view, alias in zip(inputs, "abc", strict=True)]
        first, second, third = self.dice.sample(items, 3)
        rest = self.pick(
            f"FROM {first}, {second}, {third} WHERE {on_b} AND {on_c}",
            f"FROM {first} CROSS JOIN {second} JOIN {third} ON {on_b} AND {on_c}",
            f"FROM {items[0]} CROSS JOIN {items[1]} {self.pick('LEFT', 'FULL')} JOIN {items[2]} ON {on_c} WHERE {on_b}",
            f"FROM {items[1]} JOIN ({items[0]} LEFT JOIN {items[2]} ON {on_c}) ON {on_b}",
        )
        values = [*self.sample(a, 3), *self.sample(b, 2), *self.sample(c, 2)]
        return self._select(inputs, values, rest, changes=True)

    def asof_join(self, source):
        left = source.columns_as("a")
        right = TABLES["clicks"].columns_as("b")
        on = f"{self.comparison(left, right, '=')} AND a.{source.time} {self.pick('>=', '>')} b.ts"
        rest = f"FROM {source.name} AS a ASOF {self.pick('', 'LEFT')} JOIN clicks AS b ON {on}"
        values = self.sample(left, 3) + self.sample(right, 3)
        return self._select([source, TABLES["clicks"]], values, rest, time=self._time_of(source, "a."), waits=True)

    def set_operation(self, source):
        other = self._second_input()
        right = other.columns_as("b")
        pairs = [self.comparable_pair(source.columns_as("a"), right) for _ in range(self.pick(1, 2, 3))]
        values = [first if first.kind == second.kind else Value(first.sql, "double") for first, second in pairs]
        operation = self.pick("UNION", "UNION ALL", "UNION ALL", "EXCEPT", "EXCEPT ALL", "INTERSECT", "INTERSECT ALL")
        query = f"SELECT {join_sql(second for _, second in pairs)} FROM {other.name} AS b {self._maybe_where(right)}"
        rest = f"FROM {source.name} AS a {operation} {query}"
        waits = bool(source.time and other.time)
        return self._select([source, other], values, rest, changes=operation != "UNION ALL", waits=waits)

    def subquery(self, source):
        other = self._second_input()
        left = source.columns_as("a")
        right = other.columns_as("b")
        correlated = f"FROM {other.name} AS b WHERE {self.join_condition(left, right)}"
        independent = f"FROM {other.name} AS b {self._maybe_where(right)}"
        needle, member = self.comparable_pair(left, right)
        outer = self.value(left, NUMBERS).sql
        number = self.value(right, NUMBERS)
        total = self.pick(f"max({number.sql})", f"sum({number.sql})", "count(*)", f"count(DISTINCT {number.sql})")
        negation = self.pick("", "NOT")
        value = self.pick(
            Value(f"{negation} EXISTS (SELECT 1 {correlated})", "boolean"),
            Value(f"{needle.sql} {negation} IN (SELECT {member.sql} {independent})", "boolean"),
            Value(f"{outer} >= (SELECT {total} {correlated})", "boolean"),
            Value(f"{outer} > {self.pick('ALL', 'ANY')} (SELECT {number.sql} {independent})", "boolean"),
            Value(f"(SELECT {total} {self.pick(correlated, independent)})", number.kind),
            Value(f"(SELECT {number.sql} {correlated} ORDER BY 1 DESC LIMIT 1)", number.kind),
        )
        values = self.sample(left, 3)
        rest = f"FROM {source.name} AS a"
        if value.kind == "boolean" and self.chance(0.7):
            rest += f" WHERE {value.sql}"
        else:
            values.append(value)
        return self._select([source, other], values, rest, changes=True, waits=bool(source.time and other.time))


class DistinctTotals(Views):
    """Draws one grouping of appended rows, with several DISTINCT aggregates beside plain ones.

    Only in such a step does a row stand for equal ones, and few chains of `Views` have it.
    """

    def draw(self):
        return self.group(TABLES["events"])

    def aggregates(self, columns):
        calls = [Value(f"count(DISTINCT {column.sql})", "integer") for column in self.sample(columns, 3)]
        number = self.value(columns, NUMBERS)
        plain = [Value(f"sum({number.sql})", number.kind), Value(f"max({number.sql})", number.kind)]
        return [*calls, Value("count(*)", "integer"), *plain[: self.pick(0, 1, 2)]]


def _sorts_by_time(source, sql):
    return bool(source.time) and f"ORDER BY {source.time}" in sql
