"""Suggests what to write instead of a wrong keyword argument, or of a string that should be a list. Pure.

It knows the names of Storm, Quix Streams, bytewax and Kafka's clients. Names are compared without their units.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from rainband.errors import closest

UNIT = re.compile(r"_(s|secs?|seconds|ms|millis|milliseconds|minutes|hours)$")
# Other products' names, and ours. Of ours, the first that the function has is suggested.
SYNONYMS = {
    # Connections
    "bootstrap_servers bootstrap_server brokers broker broker_address server hosts nodes": "servers url",
    "uri dsn connection connection_string address host port database dbname db contact_points": "url servers",
    "url endpoint_url": "endpoint path servers",
    "user username password token api_key auth credentials": "secret",
    "ssl ssl_context use_ssl verify cafile": "tls",
    "config conf add_config consumer_extra_config producer_extra_config props properties storage_options": (
        "settings config"
    ),
    # What connectors read and write
    "topics topic queue stream subject channel": "topic queue stream subject subscription name",
    "table table_name collection index": "table collection index name",
    "path paths file filename filepath directory dir folder glob": "path folder",
    "group_id consumer_group": "group subscription",
    "transactional_id": "transactional_prefix",
    "auto_offset_reset starting_offset first_poll_offset_strategy initial_position start_from offset": "start",
    "tail watch streaming": "follow",
    "value_deserializer value_serializer deserializer serializer serde scheme": "format",
    "columns fields output_fields field_names names": "outputs fields",
    "column field_name": "field",
    "model schema type cls": "of",
    "primary_key primary_keys primary_key_columns pk keys": "key",
    "sep separator": "delimiter",
    # Time
    "timestamp version timestamp_as_of version_as_of snapshot_id": "as_of",
    "timestamp timestamp_extractor timestamp_field time_field ts_getter event_time": "event_time",
    "grace lag allowed_lateness wait_for_system_duration max_out_of_orderness watermark lateness": "lateness_s",
    "duration length window_length window_size size": "size_s within_s for_s",
    "step slide sliding_interval hop advance offset": "every_s",
    "interval period frequency poll_interval": "every_s poll_s within_s",
    "align_to": "offset_s",
    "inactivity_gap": "gap_s",
    "seconds secs minutes hours": "size_s gap_s every_s",
    "timeout": "gap_s wait_s call_timeout_s",
    "tz timezone time_zone": "zone",
    # Steps and state
    "expire expires expiry expire_after retention time_to_live ttl": "ttl_s cache_s",
    "initializer initial initial_state initial_value init builder default": "start default",
    "reducer folder": "add",
    "merger combiner": "merge",
    "max_length max_size max_items": "maxlen size",
    "batch_size": "size batch_rows",
    "step_id id component_id name": "name component_id component",
    "concurrency max_concurrency": "max_in_flight parallelism",
    "num_tasks": "tasks parallelism",
    "parallelism_hint par threads executors tasks parallelism": "parallelism",
    "num_workers": "workers",
    "retries max_tries max_attempts attempts": "max_retries",
    "rate_limit": "rate",
    "stream_id": "stream",
    "tup_id msg_id id": "message_id",
    # Tests
    "input inputs data": "sources rows",
}
# What to do about an option that the function does not have under any name.
ELSEWHERE = {
    "event_time": "Set event_time on the source",
    "idle": "It is an attribute of the spout. Set it before you add the spout, as in spout.idle_s = 60",
    "outage_hold": "It is an attribute of the spout. Set it before you add the spout, as in spout.outage_hold_s = 60",
    "lateness_s": "Pass lateness_s to window(), or to a join",
    "size_s": "Give the window its size, as in window(Tumbling(60))",
    "parallelism": "Pass parallelism to the call that adds the component, such as set_spout(), source() or write()",
    "workers": "For more cores, run it with -p 2. For more processes only, build with config={'topology.workers': 2}",
    "anchors": "A Bolt anchors to its input by itself. To choose the anchors, derive from ManualBolt",
    "ttl_s": "Only map_with_state(), first() and a bolt's State have ttl_s",
    "servers": "Give the address to each connector, as in KafkaSpout(topic, servers=...)",
    "delimiter": "Pass format=Csv(delimiter=...)",
    "stateful": "For state, use key_by(...).map_with_state(f, start=...)",
    "expand": "To emit each item of the result, use flat_map()",
    "how": "Choose the kind by the method: join(), left_join(), outer_join(), asof_join() or latest_join()",
    "initializer": "For a start value, use aggregate(start, add)",
    "on": "Call key_by() on both streams first",
}
# The options that components have as attributes, which few constructors take.
ATTRIBUTES = ("idle_s", "outage_hold_s", "max_retries", "retry_delay_s", "retry_delay_max_s", "max_in_flight")
KAFKA_SETTING = re.compile(
    r"(sasl|ssl|security|enable|fetch|max|session|linger|acks|compression|client|isolation|request|heartbeat|"
    r"batch|message|retries|auto_commit)(_|$)"
)


def suggest_keyword(keyword: str, known: Sequence[str]) -> str:
    """Return a sentence that says what to write instead of `keyword`, or ''. `known` are the valid keywords."""
    spelled = re.sub(r"(?<=[a-z])(?=[A-Z])|[.-]", "_", keyword).lower()
    stem = UNIT.sub("", spelled)
    if {"servers", "settings"} <= set(known) and KAFKA_SETTING.match(stem):
        return "Pass it in settings, under librdkafka's name, as in settings={'security.protocol': 'SSL'}"
    synonyms = [ours for theirs, names in SYNONYMS.items() if stem in theirs.split() for ours in names.split()]
    meant = [name for name in synonyms if name in known][:1]
    meant += [name for name in known if UNIT.sub("", name) == stem and name not in meant]
    if not meant and (moved := [name for name in (stem, *synonyms) if name in ELSEWHERE]):
        return ELSEWHERE[moved[0]]
    if not meant and (similar := find_similar(stem, known)):
        meant = [similar]
    if not meant:
        return ""
    question = f"Did you mean {' or '.join(map(repr, meant))}?"
    if meant[0] == "secret":  # or users would put the password itself into the topology
        return f"{question} It is the name of a secret that holds the credentials"
    if meant[0].endswith("_s") and spelled.endswith(("_ms", "millis", "milliseconds", "minutes", "hours")):
        return f"{question} It is in seconds"
    return question


def suggest_attribute(keyword: str, kind: type) -> str:
    """Return a sentence that says how to set `keyword`, if it is an option that `kind` has as an attribute, or ''."""
    if keyword not in ATTRIBUTES or not hasattr(kind, keyword):
        return ""
    return f"It is an attribute: set .{keyword} on the object before you add it to the builder"


def find_similar(stem: str, known: Sequence[str]) -> str:
    """Return the known name that `stem` misspells, or has as one of its words, as `region_name` has `region`."""
    by_stem = {UNIT.sub("", name): name for name in known}
    if close := closest(stem, list(by_stem)):
        return by_stem[close]
    return next((by_stem[word] for word in stem.split("_") if word in by_stem), "")


def format_as_list(names: str | bytes) -> str:
    """Return the list to write instead of a string of names: "['a', 'b']" for "a, b"."""
    listed = [name.strip() for name in names.split(",") if name.strip()] if isinstance(names, str) else [names]
    return f"{listed!r:.200}"
