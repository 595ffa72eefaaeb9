"""The slots of `rainband up`."""

import pytest

from rainband import Config
from rainband.cli.embedded import shared_ports


@pytest.mark.parametrize(
    ("cores", "supervisors", "asked", "slots"),
    [(2, 1, None, 4), (None, 1, None, 4), (16, 1, None, 16), (16, 3, None, 6), (16, 1, 2, 2)],
)
def test_there_is_a_slot_for_each_core_and_at_least_four(monkeypatch, cores, supervisors, asked, slots):
    monkeypatch.setattr("os.process_cpu_count", lambda: cores)
    assert shared_ports(Config(), supervisors, asked) == (slots, ())
