"""A worker measures its imports, and the first start of each component."""

from rainband.records.heartbeats import LoadedMemory
from rainband.worker.process.loaded_memory import LoadMeter, measure_own_bytes


def follow(*steps):
    """Each step is the memory of the process, and the component that then begins to open."""
    sizes = iter([size for size, _ in steps])
    meter = LoadMeter(lambda: next(sizes))
    for _, component in steps:
        meter.note_opening(component)
    return meter.loaded


START = [(30, "score"), (130, "score"), (131, "rows"), (129, "")]


def test_each_task_is_measured():
    assert follow(*START[:-1]) is None
    assert follow(*START) == LoadedMemory(30, {"score": (100, 1), "rows": (0,)})


def test_a_later_start_adds_only_new_components():
    loaded = follow(*START, (500, "score"), (500, "label"), (550, ""))
    assert loaded == LoadedMemory(30, {"score": (100, 1), "rows": (0,), "label": (50,)})


def test_a_model_shows_in_the_measurement():
    before = measure_own_bytes()
    model = b"w" * 50_000_000
    assert measure_own_bytes() - before > len(model) / 2
