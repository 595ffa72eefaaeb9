"""The statistics state what an ack means, so that the web UI can label its counts."""

import pytest

from rainband import Spout, TopologyBuilder
from rainband.nimbus.reporting.plan_traits import acked_when
from rainband.sinks import PrintSink


class Queue(Spout):
    outputs = ("n",)

    def next_tuple(self):
        pass


@pytest.mark.parametrize(
    ("modes", "has_sink", "expected"),
    [
        (["saved"], False, "processed"),
        (["saved"], True, "saved"),
        (["processed"], True, "processed"),
        (["saved", "processed"], True, "mixed"),
    ],
)
def test_acks_mean_processed_only_if_they_do_for_every_spout(modes, has_sink, expected):
    builder = TopologyBuilder("job")
    for mode in modes:
        builder.set_spout(mode, Queue(), config={"topology.spout.ack": mode})
    if has_sink:
        builder.set_bolt("out", PrintSink()).global_grouping(modes[0])
    assert acked_when(builder.create_topology().plan) == expected
