"""The rows of the sources `a` and `b`. Some are out of order, and some wait for the watermark at the deploy."""

T0 = 1_700_000_040  # a full minute
DEPLOY_AT = 85  # in seconds after T0
ROLLBACK_AT = 130
END = 10**9

# Seconds, user, item, kind and cents
EVENTS = [
    (3, "ann", "tea", "view", 100), (14, "ben", "jam", "view", 230), (26, "ann", "jam", "cart", 310),
    (47, "cy", "tea", "view", 470), (63, "ann", "tea", "buy", 520), (72, "ben", "tea", "cart", 660),
    (80, "ann", "jam", "view", 710), (78, "cy", "jam", "cart", 850), (83, "ben", "jam", "view", 930),
    (88, "ann", "tea", "cart", 1010), (87, "ben", "jam", "buy", 1170), (101, "cy", "tea", "buy", 1290),
    (118, "ann", "jam", "buy", 1330), (127, "dee", "tea", "view", 1450), (141, "ben", "tea", "view", 1570),
    (176, "ann", "tea", "view", 1610), (190, "dee", "jam", "cart", 1730),
]  # fmt: skip
PRICES = [
    (1, "ann", "tea", "price", 11), (9, "ben", "jam", "price", 12), (55, "cy", "tea", "price", 13),
    (70, "ann", "jam", "price", 14), (79, "ben", "tea", "price", 15), (82, "cy", "jam", "price", 16),
    (92, "ann", "tea", "price", 17), (105, "ben", "jam", "price", 18), (135, "dee", "tea", "price", 19),
    (185, "ann", "jam", "price", 20),
]  # fmt: skip


def make_row(number, second, user, item, kind, cents):
    times = {"at": T0 + second, "ms": (T0 + second) * 1000, "sent": T0 + second - 45}
    numbers = {"cents": cents, "qty": number % 3 + 1, "shop": number % 2}
    return {"n": number, "user": user, "item": item, "kind": kind, **numbers, **times}


ROWS = {
    "a": [make_row(number, *event) for number, event in enumerate(EVENTS)],
    "b": [make_row(number, *price) for number, price in enumerate(PRICES, 100)],
}
FIELDS = list(ROWS["a"][0])


def list_rows(source, start, end):
    """Return the rows that arrive from the second `start` until before `end`."""
    rows = []
    arrival = 0
    for row in ROWS[source]:
        arrival = max(arrival, row["at"] - T0)
        if start <= arrival < end:
            rows.append(row)
    return rows
