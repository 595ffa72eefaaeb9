"""A host in the process sends heartbeats even if its worker never rests."""

import pytest

from kit.reading import keeping
from rainband import LocalCluster, Spout
from rainband.local.supervisor import LocalSupervisor

ACKED = []


class OneRow(Spout):
    outputs = ("number",)
    has_emitted = False

    def next_tuple(self):
        if not self.has_emitted:
            self.has_emitted = True
            self.emit((1,), message_id=1)

    def ack(self, message_id):
        ACKED.append(message_id)


@pytest.mark.slow
def test_a_busy_worker_completes_checkpoints(monkeypatch):
    step = LocalSupervisor.step

    def step_without_rest(host, now):
        step(host, now)
        host.busy = True
        return now + 0.005

    monkeypatch.setattr(LocalSupervisor, "step", step_without_rest)
    ACKED.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(keeping(OneRow()))
        cluster.advance(1)
        assert ACKED == [1]
