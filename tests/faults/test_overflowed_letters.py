"""Overflowed dead letters outlive a damaged file and the drain of their host, with state and without."""

import pytest
from faults.lost_hosts import describe_hosts

from kit.chaos import PROJECT, QUICK, Arena, imported, wait

pytestmark = pytest.mark.faults


def list_rows(running):
    stored = running.dead_letters()
    assert (stored.silent, stored.unreached_hosts) == ((), ())
    return sorted(letter.values["row"] for letter in stored.letters)


def test_no_letter_is_lost_with_a_file_or_a_drained_host(tmp_path):
    with Arena(tmp_path / "arena", supervisors=2, slots=2, settings=QUICK, extra=describe_hosts(2)) as arena:
        with imported(PROJECT, "accounts") as module:
            stateful = arena.client.submit(module.topology("accounts", {"topology.workers": 1}), project=PROJECT)
            stateless = arena.client.submit(module.stateless_topology("names"), project=PROJECT)
        stateful.wait_until(lambda now: now.dead_letters == 40 and now.evicted and now.drained, 90)
        stateless.wait_until(lambda now: now.dead_letters == 5, 90)

        def list_sealed(folder):
            return {path.name: path for path in arena.directory.glob(f"*/{folder}/*-letters*[0-9]")}

        wait(lambda: len(list_sealed("topologies/*/state").keys() & list_sealed("copies/*/*/*").keys()) >= 2)
        originals = list_sealed("topologies/*/state")
        missing, damaged, *_ = sorted(originals.keys() & list_sealed("copies/*/*/*").keys())
        originals[missing].unlink()
        originals[damaged].write_bytes(originals[damaged].read_bytes().replace(b"example", b"exemple"))
        stateful.savepoint(tmp_path / "repaired.savepoint")
        assert list_rows(stateful) == list(range(200, 240))

        (slot,) = stateless.summary().assignment.slots()
        arena.client.drain(slot.supervisor)
        stateless.wait_running(60)
        assert list_rows(stateless) == list(range(5))
