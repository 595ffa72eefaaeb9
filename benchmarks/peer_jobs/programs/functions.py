"""The user's code, which is the same for all engines that run Python."""

from dataclasses import dataclass
from typing import Any

from pydantic import BaseModel

Row = dict[str, Any]

LATENESS_S = 5
JOIN_S = 30
# No two events are exactly this far apart, so it does not matter whether a bound is inclusive.
SESSION_GAP_S = 120.01
RANGE_S = 600.01


class Event(BaseModel):
    id: int
    user: str
    item: str
    kind: str
    cents: int
    at: float
    shop: str
    card: str


class Sale(BaseModel):
    id: int
    item: str
    cents: int


@dataclass
class Account:
    events: int = 0
    cents: int = 0
    highest: int = 0
    last_item: str = ""


def is_wanted(event: Row) -> bool:
    return event["kind"] != "cart"


def summarize(event: Row) -> Row:
    return {"id": event["id"], "item": event["item"].upper(), "cents": event["cents"]}


def is_sold(event: Event) -> bool:
    return event.kind != "cart"


def make_sale(event: Event) -> Sale:
    return Sale(id=event.id, item=event.item.upper(), cents=event.cents)


def add_cents(total: int | None, event: Row) -> tuple[int, Row]:
    total = (total or 0) + event["cents"]
    return total, {"id": event["id"], "total": total}


def book(account: Account | None, event: Row) -> tuple[Account, Row]:
    account = account or Account()
    account.events += 1
    account.cents += event["cents"]
    account.highest = max(account.highest, event["cents"])
    account.last_item = event["item"]
    return account, {"id": event["id"], "events": account.events, "highest": account.highest}


def start_totals(event: Row) -> Row:
    return {"user": event["user"], "events": 1, "cents": event["cents"]}


def add_totals(old: Row, new: Row) -> Row:
    return {"user": old["user"], "events": old["events"] + new["events"], "cents": old["cents"] + new["cents"]}


def describe_payment(number: int, event: Row | None, payment: Row | None) -> Row:
    return {"id": number, "cents": event["cents"] if event else None, "paid": payment is not None}
