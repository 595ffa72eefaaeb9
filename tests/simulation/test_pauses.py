"""Pauses with extra checkpoints break no law, also when a worker or Nimbus dies just after the request."""

import pytest

from rainband.nimbus.checkpointing.extra_checkpoints import ExtraCheckpoints
from rainband.records.placement import TopologyStatus
from simulation.test_failover import LOCAL, Story


@pytest.mark.parametrize(
    ("command", "fault"),
    [("replace_topology", ""), ("rescale", "kill_worker"), ("replace_topology", "kill_nimbus")],
)
def test_an_extra_checkpoint_breaks_no_law(command, fault, monkeypatch):
    story = Story(**LOCAL)
    requests = []
    note_request = ExtraCheckpoints.note_request

    def strike_after_request(extra, now):
        note_request(extra, now)
        requests.append(now)
        if fault and len(requests) == 1:
            story.world.after(0.001, lambda: story.strike(fault, lasts=1.0))

    monkeypatch.setattr(ExtraCheckpoints, "note_request", strike_after_request)
    # With so few rows, the first checkpoint of the pause would be still.
    monkeypatch.setattr("rainband.records.checkpoints.Checkpoint.is_still", property(lambda checkpoint: False))
    story.strike(command)
    for _ in range(1000):
        story.wait(0.01)
        if requests:
            break
    monkeypatch.undo()
    story.wait(1)
    story.finish()
    assert requests
    assert story.entry.row.status is TopologyStatus.ACTIVE
