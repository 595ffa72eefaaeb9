"""The end of a large JSON object is found without building its values."""

import json
import tracemalloc
from random import Random

import pytest

from rainband.formats import splitting
from rainband.formats.splitting import JsonSplitter


def make_value(random, depth):
    if not depth or random.random() < 0.2:
        return "".join(random.choices('{}"\\\n aé', k=random.randrange(12)))
    return {make_value(random, 0): [make_value(random, depth - 1)] for _ in range(random.randrange(6))}


@pytest.mark.parametrize("seed", range(20))
def test_skipping_stops_after_the_object_however_it_is_cut(seed):
    random = Random(seed)
    items = [{"item": make_value(random, 3)} for _ in range(30)]
    text = json.dumps({"values": items if seed % 3 else dict(enumerate(items))}, indent=seed % 2 or None).encode()
    data = text * 2
    size = random.choice([7, 300, 5000, len(data)])
    splitter = JsonSplitter()
    ends = (at + end for at in range(0, len(data), size) if (end := splitter.skip(data[at : at + size])) >= 0)
    assert next(ends) == len(text)


def test_values_are_found_beyond_the_parsed_window(monkeypatch):
    monkeypatch.setattr(splitting, "PARSED_MAX", 64)
    values = [value for size in range(100) for value in ({"text": "}" * size}, 123456, "a" * size)]
    records = JsonSplitter().split(json.dumps(values).encode(), 1000, True).records
    assert list(map(json.loads, records)) == values


def test_an_unfinished_object_takes_less_memory_than_its_text(monkeypatch):
    monkeypatch.setattr(splitting, "PARSED_MAX", 10_000)
    data = b'{"events": [' + b'{"n": 1}, ' * 200_000
    tracemalloc.start()
    try:
        assert not JsonSplitter().split(data, 10, False).records
        assert tracemalloc.get_traced_memory()[1] < len(data)
    finally:
        tracemalloc.stop()
