"""When a part passes, which hosts it names, and what is sent and deleted."""

import pytest

from rainband.records.checkpoints import CheckpointPart
from rainband.records.copies import Partner
from rainband.records.heartbeats import HeartbeatReply
from rainband.supervisor.copies.copier import Copier

RUN = "job-1-1"
PORT = 6700
PARTNER = Partner("b", "10.0.0.2:6698")


class Hosts:
    """A copier on the host a, with its files `here`, and those `there` at its partner."""

    def __init__(self, partner=PARTNER):
        self.here, self.there = set(), set()
        self.copier = Copier("a", lambda run: self.here)
        self.hear(partner)

    def hear(self, partner=PARTNER, confirmed=None):
        checkpoints = {} if confirmed is None else {RUN: confirmed}
        self.copier.follow(HeartbeatReply(wanted=(RUN,), partner=partner, checkpoints=checkpoints))

    def offer(self, number, now, *names):
        self.here.update(names)
        self.copier.offer(RUN, PORT, CheckpointPart(number, 0, (1,), tuple(f"/state/{name}" for name in names)), now)

    def passing(self, now):
        return [(passed.part.number, passed.part.hosts) for passed in self.copier.pass_parts(now)]

    def transfer_all(self, now):
        while transfer := self.copier.begin_transfer(now):
            self.there = (self.there | set(transfer.missing)) - set(transfer.obsolete)
            self.copier.finish(transfer, self.there, now)


@pytest.fixture
def hosts():
    """Part 1 has passed with its copy."""
    made = Hosts()
    made.offer(1, 0.0, "one")
    assert made.passing(0.0) == []
    made.transfer_all(0.1)
    assert made.passing(0.1) == [(1, ("a", "b"))]
    return made


def test_without_a_partner_parts_pass_at_once_and_nothing_is_sent():
    hosts = Hosts(partner=None)
    hosts.offer(1, 0.0, "one")
    assert hosts.passing(0.0) == [(1, ("a",))]
    assert hosts.copier.begin_transfer(0.0) is None


def test_after_a_miss_parts_pass_at_once_until_a_copy_takes_under_a_second(hosts):
    hosts.offer(2, 1.0, "two")
    assert (hosts.passing(1.9), hosts.copier.due_at) == ([], 2.0)
    assert hosts.passing(2.0) == [(2, ("a",))]
    hosts.transfer_all(2.5)
    hosts.offer(3, 3.0, "three")
    assert hosts.passing(3.0) == [(3, ("a",))]
    hosts.transfer_all(3.5)
    hosts.offer(4, 4.0, "four")
    assert hosts.passing(4.0) == []


def test_a_failure_ends_the_wait_and_the_last_part_gains_its_copy_later(hosts):
    hosts.offer(2, 1.0, "two")
    hosts.copier.fail(hosts.copier.begin_transfer(1.0), "b is not responding", 1.1)
    assert hosts.passing(1.1) == [(2, ("a",))]
    assert hosts.copier.begin_transfer(1.2) is None
    hosts.transfer_all(2.1)
    assert (hosts.copier.find_passed(RUN, PORT).hosts, hosts.copier.trouble) == (("a", "b"), "")


def test_the_answer_of_an_earlier_partner_says_nothing_about_the_new_one(hosts):
    hosts.offer(2, 1.0, "two")
    transfer = hosts.copier.begin_transfer(1.0)
    hosts.hear(Partner("c", "10.0.0.3:6698"))
    hosts.copier.finish(transfer, {"one", "two"}, 1.1)
    assert hosts.passing(1.1) == [(2, ("a",))]


def test_a_copy_is_deleted_with_its_original_once_no_checkpoint_can_need_it(hosts):
    hosts.offer(2, 1.0, "two")
    hosts.transfer_all(1.0)
    hosts.here.clear()
    hosts.hear(confirmed=1)
    hosts.transfer_all(2.0)
    assert hosts.there == {"one", "two"}
    hosts.hear(confirmed=2)
    hosts.transfer_all(3.0)
    assert hosts.there == {"two"}


def test_an_idle_topology_deletes_copies_and_replaces_lost_ones(hosts):
    hosts.here.add("fallback")
    hosts.hear(confirmed=1)
    hosts.transfer_all(1.0)
    assert hosts.there == {"one", "fallback"}
    hosts.here.remove("fallback")
    hosts.hear(confirmed=1)
    hosts.transfer_all(2.0)
    assert hosts.there == {"one"}
    hosts.there.clear()
    hosts.hear(confirmed=1)
    hosts.transfer_all(10.0)
    assert hosts.there == {"one"}
