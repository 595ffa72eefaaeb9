"""The rows and steps of the whole jobs, which rainband and the hand-written loop share."""

from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

import pydantic


@dataclass
class Order:
    number: int
    customer: str
    item: str
    reference: UUID
    amount: Decimal
    made: datetime


class OrderModel(pydantic.BaseModel):
    number: int
    customer: str
    item: str
    reference: UUID
    amount: Decimal
    made: datetime


def is_wanted(order: Any) -> bool:
    return bool(order.number % 50)


def capitalize_item(order: Any) -> Any:
    order.item = order.item.upper()
    return order
