"""A submit does not wait again for the files that were copied to another Nimbus ahead of it."""

from rainband.nimbus.bundle_replication import BundleCopied, HeldSubmits


def test_only_a_recent_copy_on_a_living_nimbus_counts():
    held = HeldSubmits(lambda digest: None)
    for digest, address, now in (("recent", "b", 10.0), ("old", "b", 1.0), ("lost", "c", 10.0), ("refused", "", 10.0)):
        held.copied(BundleCopied(digest, address), now)
    digests = ("recent", "old", "lost", "refused", "new")
    assert held.without_copy(digests, ["b"], since=5.0) == digests[1:]
