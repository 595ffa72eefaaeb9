"""Random expressions over the columns of a table or a view."""

from typing import NamedTuple

NUMBERS = ("integer", "decimal", "double")
# By the kind of `$`: expressions, each with the kind of its result.
FUNCTIONS = {
    "integer": {
        "$ % 3": "integer",
        "coalesce($, 0)": "integer",
        "nullif($, 1)": "integer",
        "$ // 4": "integer",
        "$ > 2": "boolean",
        "$ / 4": "double",
        "$::TEXT": "text",
        "CASE WHEN $ < 2 THEN 'low' WHEN $ < 9 THEN 'Low' END": "text",
    },
    "decimal": {"round($)": "decimal", "$ * 2": "decimal", "abs($)": "decimal", "coalesce($, 0)": "decimal"},
    "double": {"-$": "double", "floor($)": "double", "$ * 0": "double", "isnan($)": "boolean"},
    "text": {"lower($)": "text", "left($, 1)": "text", "length($)": "integer", "[$]": "list", "md5($)::UUID": "other"},
    "boolean": {"NOT $": "boolean", "$::INT": "integer"},
    "list": {"len($)": "integer", "$[1]": "text", "list_sort($)": "list"},
    "struct": {"($).city": "text", "($).zip": "integer"},
    "date": {"date_trunc('month', $)::DATE": "date", "dayofweek($)": "integer", "$ + 1": "date"},
    "timestamp": {"date_trunc('minute', $)": "timestamp", "$::DATE": "date", "$ - TIMESTAMP '2024-03-01'": "other"},
}
CONDITIONS = {
    "integer": ["$ > 1", "$ % 2 = 0", "$ IN (1, 2, 5)", "$ BETWEEN 1 AND 40", "$ <> 0", "$ IS NULL"],
    "decimal": ["$ >= 10", "$ < 0", "$ <> 19.99"],
    "double": ["$ > 0", "$ = 0", "$ <= 1.5"],
    "text": ["$ = 'de'", "$ <> ''", "$ LIKE '%e%'", "$ IS NULL"],
    "boolean": ["$", "$ IS NOT TRUE"],
    "list": ["list_contains($, 'x')", "len($) > 0"],
    "date": ["$ >= DATE '2024-03-01'"],
}
INEXACT = "inexact"  # the kind of an aggregate whose last digits depend on the order of rows


class Value(NamedTuple):
    sql: str
    kind: str


def join_sql(values):
    return ", ".join(value.sql for value in values)


class Expressions:
    """Draws expressions. Each method takes the `columns` that it may use, as a list of values."""

    def __init__(self, dice):
        self.dice = dice

    def pick(self, *options):
        return self.dice.choice(options)

    def chance(self, share):
        return self.dice.random() < share

    def sample(self, columns, most=4):
        return self.dice.sample(columns, min(len(columns), self.dice.randint(2, most)))

    def value(self, columns, kinds=None):
        fitting = [column for column in columns if kinds is None or column.kind in kinds]
        if not fitting:
            return Value("(1 + 0)", "integer")  # a plain number would be a position in ORDER BY
        column = self.dice.choice(fitting)
        functions = [item for item in FUNCTIONS.get(column.kind, {}).items() if kinds is None or item[1] in kinds]
        if not functions or self.chance(0.7):
            return column
        template, kind = self.dice.choice(functions)
        return Value(f"({template.replace('$', column.sql)})", kind)

    def condition(self, columns):
        value = self.value(columns)
        sql = self.pick("$ IS NOT NULL", *CONDITIONS.get(value.kind, [])).replace("$", value.sql)
        if self.chance(0.15):
            return f"({sql} {self.pick('OR', 'OR', 'AND')} {self.condition(columns)})"
        return sql

    def keys(self, columns, count):
        """Mostly those that make groups of several rows."""
        repeating = [column for column in columns if column.sql not in ("id", "ts") or self.chance(0.3)]
        return list(dict.fromkeys(self.value(repeating or columns) for _ in range(count)))

    def order(self, columns, tie_breakers=()):
        directions = ("", " DESC", " DESC", " DESC NULLS FIRST", " NULLS FIRST")
        leading = [self.value(columns).sql + self.pick(*directions) for _ in range(self.pick(1, 1, 2))]
        return "ORDER BY " + ", ".join([*leading, *[value.sql for value in tie_breakers]])

    def comparable_pair(self, left, right):
        """A value of each side. Most are the same column, so that they match."""
        right_by_name = {column.sql.partition(".")[2]: column for column in right}
        for _ in range(20):
            value = self.value(left)
            namesake = right_by_name.get(value.sql.partition(".")[2])
            if namesake and self.chance(0.7):
                return value, namesake
            if value.kind != "other" and any(column.kind == value.kind for column in right):
                mixes_types = value.kind in NUMBERS and self.chance(0.2)
                return value, self.value(right, NUMBERS if mixes_types else [value.kind])
        return self.value([]), self.value([])

    def comparison(self, left, right, operator):
        first, second = self.comparable_pair(left, right)
        return f"({first.sql} {operator} {second.sql})"

    def join_condition(self, left, right):
        operator = self.pick("=", "=", "=", "IS NOT DISTINCT FROM")
        parts = [self.comparison(left, right, operator) for _ in range(self.pick(1, 1, 1, 2))]
        if self.chance(0.2):
            parts.append(self.comparison(left, right, self.pick("<", "<>", ">=")))
        if self.chance(0.2):
            parts.append(f"({self.condition(self.pick(left, right))})")
        return " AND ".join(parts)

    def aggregates(self, columns):
        """The costliest aggregate of a query decides how all are computed, so most queries have only cheap ones."""
        families = [self._mergeable]
        calls = []
        if self.chance(0.6):
            families.append(self._distinct)
            calls += [Value(f"count(DISTINCT {self.value(columns).sql})", "integer") for _ in range(self.pick(0, 2, 2))]
        if self.chance(0.15):
            families.append(self._holistic)
        for _ in range(self.dice.randint(1, 4)):
            sql, kind = self.pick(*self.pick(*families)(columns).items())
            if self.chance(0.25):
                sql += f" FILTER (WHERE {self.condition(columns)})"
            if kind == INEXACT:  # the offset keeps exact results away from the points where rounding flips
                calls.append(Value(f"round(({sql} + 0.00000123) * 4096) / 4096", "double"))
            else:
                calls.append(Value(sql, kind))
        if self.chance(0.5):
            calls.append(Value("count(*)", "integer"))
        return calls

    def _mergeable(self, columns):
        value = self.value(columns)
        number = self.value(columns, NUMBERS)
        return {
            f"count({value.sql})": "integer",
            f"sum({number.sql})": number.kind,
            f"avg({number.sql})": INEXACT,
            f"min({value.sql})": value.kind,
            f"max({value.sql})": value.kind,
            f"min({number.sql})": number.kind,
            f"max({number.sql})": number.kind,
            f"{self.pick('bool_or', 'bool_and')}({self.condition(columns)})": "boolean",
        }

    def _distinct(self, columns):
        value = self.value(columns)
        number = self.value(columns, NUMBERS)
        return {
            f"count(DISTINCT {value.sql})": "integer",
            f"count(DISTINCT ({value.sql}, {number.sql}))": "integer",
            f"count(DISTINCT CASE WHEN {self.condition(columns)} THEN {value.sql} END)": "integer",
            f"sum(DISTINCT {number.sql})": number.kind,
            f"avg(DISTINCT {number.sql})": INEXACT,
            f"max(DISTINCT {value.sql})": value.kind,
        }

    def _holistic(self, columns):
        value = self.value(columns)
        integer = self.value(columns, ["integer"]).sql
        return {
            f"median({integer})": INEXACT,
            f"var_pop({integer} % 10)": INEXACT,
            f"quantile_disc({integer}, 0.9)": "integer",
            f"list({value.sql} ORDER BY {value.sql})": "other",
            f"string_agg(DISTINCT {integer}::TEXT, ',' ORDER BY {integer}::TEXT)": "text",
            f"first({value.sql} ORDER BY {integer} DESC, {value.sql})": value.kind,
            f"max({integer}, 2)": "other",
            f"histogram({integer} % 3)": "other",
        }
