"""Seeded columns of the values that databases have, with the odd ones that a shortcut could get wrong."""

from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from http import HTTPMethod
from random import Random
from uuid import UUID
from zoneinfo import ZoneInfo

NUMBERS = """0 -0 -0.00 0E-18 0E+50 1E+3 1E-7 1E-30 NaN -Infinity 0.005 12.500000000000000000 999999999999.99
1000000000000.00 999999999999999 9007199254740993 0.30000000000000004 100000000000000000000""".split()
ZONES = [
    None, UTC, ZoneInfo("UTC"), ZoneInfo("Europe/Berlin"), timezone(timedelta(0), "GMT"),
    timezone(timedelta(hours=-5, minutes=-30)), timezone(timedelta(seconds=61)),
]  # fmt: skip
TIMES = [datetime.min, datetime.max, datetime(1890, 1, 1), datetime(2026, 10, 25, 2, 30, fold=1)]
TEXTS = ["", " a", "a\xa0", "a,b", 'a"', "=1", "-1", "\0", "a\nb", "\ud83d", "1_0", "2026-03-04T05:06:07.1234567Z"]
ODD = [
    *NUMBERS, *map(Decimal, NUMBERS), *TEXTS, *[moment.replace(tzinfo=zone) for moment in TIMES for zone in ZONES],
    date.min, True, 2**70, 1e300, float("nan"), b"x", (), (Decimal(1),), [], [float("inf")], {}, {1: Decimal(1)},
    {HTTPMethod.GET: Decimal(1)}, [datetime(2026, 1, 1)], UUID(int=0),
]  # fmt: skip


def draw_column(random: Random, count: int) -> list:
    """Values of one kind. Some columns also have None, an odd value of that type, or one of any type."""
    bits = random.getrandbits
    zone = random.choice(ZONES)
    size = random.choice([4, 20, 47, 53, 70, 126])
    places = random.choice([0, 2, 2, 3, 8, 18, 19])
    step = random.choice([timedelta(seconds=1), timedelta(microseconds=7001)])

    def number():
        return Decimal(f"{bits(size) - bits(size)}E-{places}")

    def moment():
        return datetime(1960, 1, 1, tzinfo=zone) + bits(32) * step

    make = random.choice([
        number, number, number, moment, moment, moment, lambda: str(number()), lambda: float(number()),
        lambda: moment().isoformat(), lambda: moment().date(), lambda: UUID(int=bits(128)), lambda: bits(size),
        lambda: f"text {bits(8)}", lambda: bits(1) == 1, lambda: {"GET": number()}, lambda: (number(),) * bits(2),
        lambda: [{"price": number(), f"tag{bits(1)}": b"x"} for _ in range(bits(2))],
    ])  # fmt: skip
    column = [make() for _ in range(count)]
    for others, share in ([odd for odd in ODD if type(odd) is type(column[0])], 0.4), (ODD, 0.15), ([None], 0.5):
        if random.random() < share:
            column[random.randrange(count)] = random.choice(others)
    return column
