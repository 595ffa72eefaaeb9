"""The chain of state files stays bounded, although each deploy ends the compaction that is under way."""

from rainband.worker.checkpointing.disk.chain import COMPACT_ABOVE, SLICE_BYTES, slice_bytes


def test_a_chain_that_is_just_too_long_is_compacted_at_leisure():
    assert slice_bytes(1000, 1000) == SLICE_BYTES


def test_frequent_deploys_do_not_starve_the_compaction():
    database, checkpoints_between_deploys = 400 << 20, 20
    chain = longest = limit = COMPACT_ABOVE * database
    for _ in range(30):
        copied = checkpoints_between_deploys * slice_bytes(0, chain - limit)
        chain = limit if copied >= database else chain + copied
        longest = max(longest, chain)
    assert longest < 2 * database
