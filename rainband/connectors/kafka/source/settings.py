"""The librdkafka settings that `KafkaSpout` chooses, and warnings for the user's settings that it overrules."""

from __future__ import annotations

from collections.abc import Mapping

from rainband.connectors.kafka.source.offsets import COMMITTED, EARLIEST, LATEST

DEFAULTS = {
    "enable.auto.commit": False,
    "allow.auto.create.topics": False,
    "reconnect.backoff.max.ms": 1000,
    "fetch.queue.backoff.ms": 20,  # by default, a full queue stops fetching for longer than it takes to empty it
    "log_level": 0,  # the watcher reports errors
}
FIXED = {"auto.offset.reset": "error", "enable.partition.eof": True}  # or gaps and ends would pass unnoticed
WITHOUT_TRACE = {"enable.auto.commit": False, "allow.auto.create.topics": False}
RESET_ALIASES = {"smallest": EARLIEST, "beginning": EARLIEST, "largest": LATEST, "end": LATEST}


def overruled_settings(settings: Mapping[str, object], start: str | float, group: str) -> list[str]:
    """A warning for each setting that asks for something other than what the spout does."""
    warnings = []
    if "auto.offset.reset" in settings:
        reset = str(settings["auto.offset.reset"]).lower()
        reset = RESET_ALIASES.get(reset, reset)
        if reset != (EARLIEST if start == COMMITTED else start):
            fix = f', or pass start="{reset}"' if reset in (EARLIEST, LATEST) else ""
            problem = "the setting auto.offset.reset has no effect, because start= decides where reading begins"
            warnings.append(f"{problem}: remove it{fix}")
    if "group.id" in settings and not group:
        warnings.append("the setting group.id does not commit the offsets of processed rows: pass group= instead")
    elif settings.get("group.id", group) != group:
        warnings.append("the setting group.id has no effect, because group= names another group: remove it")
    if str(settings.get("enable.partition.eof")).lower() in ("false", "0"):
        warnings.append("the setting enable.partition.eof has no effect, because the spout needs it on: remove it")
    return warnings
