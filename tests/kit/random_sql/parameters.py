"""Random views whose expressions have `$name` parameters, each beside a column of another type where that is valid."""

import re
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal

from kit.random_sql.expressions import Value
from kit.random_sql.views import Views

VALUES = {
    "whole": 3,
    "negative": -2,
    "fraction": 2.5,
    "price": Decimal("1.25"),
    "yes": True,
    "nothing": None,
    "word": "de",
    "digits": "2",
    "day": date(2024, 3, 1),
    "noon": datetime(2024, 3, 1, 12),
    "abroad": datetime(2024, 3, 1, 2, 1, tzinfo=timezone(timedelta(hours=2))),
    "span": timedelta(days=1, seconds=90),
}
UNTYPED_NAMES = ("whole", "negative", "word", "digits", "day")  # beside their columns, these mean the same as text
# By the kind of `@`: expressions, each with the kind of its result.
FUNCTIONS = {
    "integer": {
        "@ * $fraction": "double",
        "@ * $price": "decimal",
        "@ - $negative": "integer",
        "@ % $whole": "integer",
        "@ + $digits": "integer",
        "coalesce(@, $fraction)": "double",
        "coalesce($nothing, @)": "integer",
    },
    "decimal": {"@ * $price": "decimal", "@ + $whole": "decimal"},
    "double": {"@ * $fraction": "double", "@ * $whole": "double"},
    "text": {"@ || $word": "text", "left(@, $whole)": "text"},
    "date": {"@ + $span": "timestamp"},
    "timestamp": {"@ - $span": "timestamp"},
}
CONDITIONS = {
    "integer": ["@ > $fraction", "@ <> $fraction", "@ >= $price", "@ IN ($whole, $fraction)", "@ > $digits"],
    "decimal": ["@ > $fraction", "@ >= $whole"],
    "double": ["@ < $price", "@ > $negative"],
    "text": ["@ = $word", "($nothing IS NULL OR @ = $nothing)"],
    "boolean": ["@ = $yes"],
    "date": ["@ < $noon", "@ >= $day"],
    "timestamp": ["@ > $abroad", "@ >= $day"],
}


def find_parameters(sql):
    """Return the values that a text needs."""
    return {name: VALUES[name] for name in re.findall(r"\$([a-z]+)", sql)}


class ViewsWithParameters(Views):
    """Uses only the parameters with these `names`."""

    def __init__(self, dice, names):
        super().__init__(dice)
        self.names = set(names)

    def value(self, columns, kinds=None):
        value = super().value(columns, kinds)
        results = FUNCTIONS.get(value.kind, {})
        templates = [each for each in self._list_usable(results) if kinds is None or results[each] in kinds]
        if not templates or self.chance(0.5):
            return value
        template = self.dice.choice(templates)
        return Value(f"({template.replace('@', value.sql)})", results[template])

    def condition(self, columns):
        value = self.value(columns)
        if templates := self._list_usable(CONDITIONS.get(value.kind, ())):
            return self.dice.choice(templates).replace("@", value.sql)
        return super().condition(columns)

    def _list_usable(self, templates):
        return [template for template in templates if find_parameters(template).keys() <= self.names]
