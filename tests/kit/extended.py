"""A plugin that gives the mark `extended` to the tests that tests/extended.txt lists."""

from pathlib import Path

LINES = (Path(__file__).parents[1] / "extended.txt").read_text().splitlines()
LISTED = {f"tests/{line}" for line in LINES if line and not line.startswith("#")}


def is_listed(node_id):
    file = node_id.partition("::")[0]
    function = node_id.partition("[")[0]
    return not LISTED.isdisjoint({file, function, node_id})


def pytest_itemcollected(item):
    if is_listed(item.nodeid):
        item.add_marker("extended")
