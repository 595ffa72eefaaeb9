"""Time zones on the wire. A zone of the IANA database is sent by name, any other as its offset at that moment."""

from __future__ import annotations

from datetime import datetime, time, timedelta, timezone, tzinfo
from importlib import import_module
from typing import Any
from zoneinfo import ZoneInfo


def pack_zone(moment: datetime | time) -> object:
    """The zone of `moment`, in types that MessagePack supports."""
    zone: Any = moment.tzinfo
    if type(zone) is timezone:
        return _fixed(*zone.__getinitargs__())  # type: ignore[attr-defined]
    if isinstance(zone, ZoneInfo) and zone.key is not None:
        return zone.key
    library = type(zone).__module__.partition(".")[0]
    if library == "pytz" and zone.zone:
        # pytz has one object for each offset that a zone ever had.
        return {library: zone.__reduce__()[1] or [zone.zone]}
    if library == "dateutil" and (key := getattr(zone, "_filename", "").partition("zoneinfo/")[2]):
        return {library: key}
    offset = moment.utcoffset()
    return None if offset is None else _fixed(offset)


def _fixed(offset: timedelta, *name: str) -> list[object]:
    return [offset.days, offset.seconds, offset.microseconds, *name]


def unpack_zone(where: Any) -> tzinfo | None:
    """The zone that `pack_zone` has packed."""
    if where is None:
        return None
    if type(where) is str:
        return ZoneInfo(where)
    if type(where) is list:
        days, seconds, microseconds, *name = where
        return timezone(timedelta(days, seconds, microseconds), *name)
    zone: tzinfo
    if "pytz" in where:
        zone = import_module("pytz.tzinfo").unpickler(*where["pytz"])
    else:
        known = ZoneInfo(where["dateutil"])  # refuses a path, which gettz would open
        zone = import_module("dateutil.tz").gettz(known.key) or known
    return zone
