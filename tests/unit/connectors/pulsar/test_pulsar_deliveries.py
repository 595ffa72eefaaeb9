"""Which messages of a Pulsar subscription are new, and when they are acked. See also `stores/test_pulsar.py`."""

from rainband.connectors.pulsar.source.deliveries import Deliveries


def receipt_of(name):
    """A name such as "a2" has a partition and an entry."""
    return name[0], (7, int(name[1]), -1)


def admit(deliveries, names, published_ms=1000):
    """Return the new ones. Each name is its own handle."""
    return " ".join([name for name in names.split() if deliveries.admit(receipt_of(name), published_ms, name)])


def finish(deliveries, names):
    deliveries.finish(map(receipt_of, names.split()))
    return " ".join(deliveries.take_due())


def test_acks_wait_for_the_earlier_messages_of_their_partition():
    deliveries = Deliveries(is_sequential=True)
    admit(deliveries, "a1 a2 a3 b1")
    assert (finish(deliveries, "a2 b1"), deliveries.count_waiting()) == ("b1", 1)
    assert (finish(deliveries, "a1 a1"), deliveries.count_waiting()) == ("a1 a2", 0)


def test_after_a_reconnect_only_unseen_messages_are_new_and_held_ones_stay_unacked():
    deliveries = Deliveries(is_sequential=True)
    admit(deliveries, "a1 a2")
    finish(deliveries, "a1")
    assert admit(deliveries, "a1again a2again a3 b1") == "a3 b1"
    assert (finish(deliveries, ""), deliveries.skipped) == ("a1again", 1)
    assert finish(deliveries, "a2") == "a2again"


def test_newer_messages_at_old_positions_are_new():
    deliveries = Deliveries(is_sequential=True)
    admit(deliveries, "a5")
    finish(deliveries, "a5")
    assert admit(deliveries, "a1 a2", published_ms=2000) == "a1 a2"


def test_a_shared_subscription_has_no_order():
    deliveries = Deliveries(is_sequential=False)
    assert admit(deliveries, "a5 a1 a5again") == "a5 a1"
    assert finish(deliveries, "a1") == "a1"
