"""Each owner of a task has a higher fencing token than the owners before it."""

from __future__ import annotations

from typing import Any

import pytest

from kit.parts import ReliableNumbers
from rainband import Bolt, LocalCluster, StatefulBolt, TopologyBuilder, TopologyContext, Tuple
from rainband.records.placement import Assignment, TopologyStatus
from rainband.runtime.host.fencing import fencing_token


def token(topology_id: str, version: int, start: int) -> int:
    return fencing_token(Assignment(topology_id, version, TopologyStatus.ACTIVE, (), {}), start)


def test_later_owners_have_higher_tokens() -> None:
    owners = [
        ("wc-3-1790000000", 1, 4000),  # the first worker, on a supervisor that has started many
        ("wc-3-1790000000", 1, 4001),  # the next one, after a crash
        ("wc-3-1790000000", 2, 1),  # after a move to a new supervisor
        ("wc-3-1790000000", 100, 1),
        ("wc-4-1790000000", 1, 1),  # submitted again within the same second
        ("wc-1-1790000060", 1, 1),  # a minute later, by a Nimbus that has lost its state
    ]
    tokens = [token(*owner) for owner in owners]
    assert tokens == sorted(set(tokens))
    assert token("wc-1000000-4000000000", 1_000_000, 16_000_000) < 2**63


class Owner:
    """Notes its token whenever it begins."""

    tokens: list[int] = []

    def prepare(self, context: TopologyContext) -> None:
        self.tokens.append(context.fencing_token)

    def execute(self, tup: Tuple) -> None:
        pass


class Plain(Owner, Bolt):
    pass


class Stateful(Owner, StatefulBolt):
    pass


@pytest.mark.parametrize("bolt", [Plain(), Stateful()], ids=["without state", "with state"])
def test_a_task_gets_a_higher_token_whenever_it_begins_again(bolt: Any) -> None:
    Owner.tokens.clear()
    builder = TopologyBuilder("owners")
    builder.set_spout("numbers", ReliableNumbers(1))
    builder.set_bolt("owner", bolt).fields_grouping("numbers", ["n"])
    with LocalCluster(virtual_clock=True, supervisors=2) as cluster:
        for _ in range(2):
            running = cluster.submit(builder.create_topology())
            cluster.advance(2.0)
            cluster.kill_worker("owner")
            cluster.advance(5.0)
            running.kill(wait_s=0.0)
            cluster.advance(5.0)
    assert len(Owner.tokens) == 4
    assert Owner.tokens == sorted(set(Owner.tokens))
