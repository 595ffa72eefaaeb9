"""`Gap`, which a source reports, and at which the engine may hold a topology."""

from __future__ import annotations

from rainband.errors import RainbandError


class Gap(RainbandError):
    """Rows were gone from a source before they were read. A topology with state `holds` there, unless that is false."""

    code = "gap"

    def __init__(self, message: str, holds: bool = True) -> None:
        super().__init__(message)
        self.holds = holds
