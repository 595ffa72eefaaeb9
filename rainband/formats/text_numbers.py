"""Tells the user when numbers are compared as text, where "7" is larger than "12"."""

from __future__ import annotations

import re
from contextlib import suppress

from rainband import TopologyContext
from rainband.formats.spelling import Spelling

LENIENT = Spelling(groups=True)
MAY_BE_NUMBER = re.compile(r"\W{0,4}\d[\d\s.,'’_]{0,40}([eE][-+]?\d+)?\W{0,4}")


def reads_as_number(text: str) -> bool:
    """Whether a field of the type float would take the text. NaN and infinity do not count."""
    if MAY_BE_NUMBER.fullmatch(text):
        with suppress(ValueError):
            return bool(LENIENT.number(text))
    return False


class TextNumbers:
    """Reports, once, that `who` compares such a text. `field` is where the values come from, if that is known."""

    def __init__(self, context: TopologyContext, who: str, field: str) -> None:
        self.context = context
        self.who = who
        self.field = field
        self.has_reported = False

    def check(self, value: object) -> None:
        """Of a tuple, the first item decides most comparisons."""
        if isinstance(value, tuple | list) and value:
            value = value[0]
        if self.has_reported or not isinstance(value, str) or not reads_as_number(value):
            return
        self.has_reported = True
        cell = "text" if self.context.config["topology.tap.mask"] else f"the text {value!r}"
        where = f" in the field '{self.field}'" if self.field else ""
        self.context.report_notice(
            f"{self.who} compares {cell}{where} alphabetically, so '7' is larger than '12'. To compare numbers, give "
            f"the spout of=Model with `{self.field or 'the field'}: float`, or convert the value with float(...)"
        )
