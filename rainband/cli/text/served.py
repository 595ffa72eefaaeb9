"""What commands print about the functions that a topology serves."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from urllib.parse import quote

from rainband.topology.plan import Plan


def list_urls(plan: Plan, servers: Sequence[str]) -> dict[str, list[str]]:
    """Return the URLs of each function, one for each server."""
    names = [name for component in plan.components.values() for name in component.serves]
    return {name: [f"{server}/drpc/{quote(name)}" for server in servers] for name in names}


def describe_functions(plan: Plan, urls: Mapping[str, Sequence[str]], token: str = "") -> Iterator[str]:
    """Yield a line for each URL, and one about the token if a function changes state."""
    for name, of_function in urls.items():
        yield from (f"serves {name}: POST {url}" for url in of_function)
    if plan.is_changed_by_calls:
        how = f"Authorization: Bearer {token}" if token else "rainband token create --role call"
        yield f"a call that changes state needs a token: {how}"
