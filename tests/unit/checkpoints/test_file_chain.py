"""At a fast pace, all rows are copied as often per second as at the usual interval, and Nimbus knows when."""

from itertools import pairwise

import pytest

from rainband.checkpoints.file_chain import FileChain
from rainband.records.checkpoints import FILES_MAX, chain_number


class Changes:
    """A snapshot with so many bytes."""

    def __init__(self, size):
        self.size = size

    def changed_records(self):
        return [bytes(self.size)]

    def other_records(self):
        return []


def seconds_of_full_copies(share, changed_bytes, first=1000, seconds=200):
    chain, copies = FileChain("worker-", 0, None), []
    for step in range(round(seconds / share)):
        length = chain.chain_length
        is_whole = chain.begin(first + step, share)
        if step and not changed_bytes:  # the rule by which a Nimbus of release 0.3.0 finds the spare checkpoint
            assert is_whole == (chain_number(first + step - 1, length) != chain_number(first + step, length))
        if share < 1 and chain.should_end:
            chain.end_after(first + step)
        list(chain.steps(Changes(100_000 if is_whole else changed_bytes)))
        assert len(chain.confirm()) <= 2 * FILES_MAX + 1
        copies += [step * share] if is_whole else []
    return copies


@pytest.mark.parametrize("share", [1.0, 0.5, 0.1])
def test_a_chain_lasts_32_intervals_at_any_pace(share):
    copies = seconds_of_full_copies(share, 0)[1:]
    assert len(copies) >= 6
    assert all(abs(later - earlier - FILES_MAX) < 1 for earlier, later in pairwise(copies))


def test_the_first_chains_double_in_length():
    assert seconds_of_full_copies(0.1, 0, first=1, seconds=10) == pytest.approx([0, 0.1, 0.3, 0.7, 1.5, 3.1, 6.3])


def test_hot_keys_do_not_cause_more_full_copies():
    usual, fast = [len(seconds_of_full_copies(share, 10_000, seconds=60)) for share in (1.0, 0.1)]
    assert 4 < fast <= usual + 1
