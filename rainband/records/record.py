"""The base of everything that processes exchange and store."""

from __future__ import annotations

from typing import Annotated

import msgspec

Token = Annotated[str, msgspec.Meta(max_length=64)]

class Record(msgspec.Struct, frozen=True, kw_only=False, omit_defaults=True):
    """Base of all records: immutable, compared by value."""


class Sender(Record, frozen=True):
    """Who gives an order to Nimbus, by their own word. The web page also says for whom it acts."""

    user: str = ""
    host: str = ""
    acting_for: str = ""
