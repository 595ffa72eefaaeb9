"""Wrapped JSON messages, and a check of a source that reads them."""

import json

from kit.connectors import until
from kit.reading import WriteIds, keeping, kept
from rainband.formats import Json

EVENTS = Json(each="events", envelope=["text"])


def message(ids, text="a", **options):
    return json.dumps({"events": [{"id": value} for value in ids], "text": text}, **options)


def check_items(cluster, folder, spout, send, has_state, replays=False):
    """Kill the worker while items are in flight. `send` takes a message, which has more items than a batch."""
    path = folder / "ids"
    path.touch()
    running = cluster.submit(keeping(spout, bolt=None if has_state else WriteIds(path)))

    def ids():
        return [row[0] for row in kept(running)] if has_state else list(map(int, path.read_text().split()))

    send(message([0, "bad", 1]).encode())
    until(ids, running.errors)
    send(message([]).encode())
    send(message(range(2, 1200)).encode())
    cluster.kill_worker()
    send(message([1200]).encode())
    until(lambda: set(ids()) == set(range(1201)), running.errors)
    if has_state and replays:
        assert ids() == list(range(1201))
    letters = until(lambda: running.dead_letters().letters)
    assert all(letter.origin.endswith(", item 2") for letter in letters)
    running.kill(wait_s=0)
