"""What the connectors for Amazon's services share."""

from __future__ import annotations

import re

from rainband import TopologyContext, UsageError
from rainband.connectors.addresses import settings_in

ENDPOINT = re.compile(r"https?://[^\s@/?]+/?")
KEYS = ("aws_access_key_id", "aws_secret_access_key", "aws_session_token")


def check_endpoint(who: str, endpoint: str) -> None:
    if endpoint and not ENDPOINT.fullmatch(endpoint):
        raise UsageError(f"{who} cannot parse its endpoint", "Use the form https://host:port, without a password")


def read_access_key(who: str, context: TopologyContext, secret: str) -> dict[str, str]:
    """Return boto3's arguments for the access key in `secret`, or none without a secret. Raises UsageError."""
    if not secret:
        return {}
    given = {name.lower(): value for name, value in settings_in(context, secret).items()}
    keys = {name: given[name] for name in KEYS if given.get(name)}
    if not keys.keys() >= set(KEYS[:2]) or not all(key.isascii() and key.isprintable() for key in keys.values()):
        fix = f"Put the lines {KEYS[0]}=... and {KEYS[1]}=... into it"
        raise UsageError(f"{who}: the secret {secret} has no access key", fix)
    return keys
