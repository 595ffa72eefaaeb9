"""What an ending says about confirmed rows, in the same words for local runs, clients and Nimbus."""

from __future__ import annotations


def describe_finishing(rows: int) -> str:
    return "finishing 1 row" if rows == 1 else f"finishing up to {rows:,} rows"


def describe_cost(lost: int, repeats: bool) -> str:
    """Return what ending a wait at once does, if it loses `lost` rows, and leaves others uncommitted that `repeats`."""
    if not lost:
        return "loses nothing, but the next run may repeat rows" if repeats else "loses nothing"
    drops = "drops 1 confirmed row" if lost == 1 else f"drops up to {lost:,} confirmed rows"
    return f"{drops}, and the next run may repeat others" if repeats else drops


def describe_dropped(rows: int) -> str:
    """The count includes the newest rows, which may not have been confirmed yet. So it is an upper bound."""
    dropped = "1 confirmed row was" if rows == 1 else f"{rows:,} confirmed rows were"
    return f"up to {dropped} dropped unfinished, and sources send again only rows that were not yet confirmed"
