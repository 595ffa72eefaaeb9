"""The reasons and groups of dead letters hide the values of masked fields."""

import json
from dataclasses import dataclass

import pytest

from rainband import LocalCluster, State, TopologyBuilder, Tumbling, WindowedBolt
from rainband.sinks import PrintSink
from rainband.sources import FileSpout, IterableSpout
from rainband.streams import StreamBuilder

CARD = "gold-xyz"
CONFIG = {"topology.tap.mask": ["card"]}


@dataclass
class Payment:
    card: int


def reject(payment):
    raise ValueError(f"card {payment['card']} cannot pay")


class Charge(WindowedBolt):
    window = Tumbling(10)
    lateness_s = 0
    max_retries = 0
    cents = State(0)

    def execute(self, tup):
        self.cents += 1

    def execute_window(self, window):
        raise ValueError(f"card {self.key[0]} cannot pay")


def in_step(folder, has_state=True):
    builder = StreamBuilder("job", CONFIG)
    payments = builder.source(IterableSpout([(CARD, 5)], outputs=["card", "cents"]))
    checked = payments.map(reject, gives_up_on=(ValueError,))
    if has_state:
        checked.write(PrintSink())
    return builder


def without_state(folder):
    return in_step(folder, has_state=False)


def in_window(folder):
    builder = TopologyBuilder("job", config=CONFIG)
    builder.set_spout("payments", IterableSpout([(CARD, 1.0)], outputs=["card", "at"], event_time="at"))
    builder.set_bolt("charge", Charge()).fields_grouping("payments", ["card"])
    return builder


def in_source(folder):
    (folder / "in.jsonl").write_text(json.dumps({"card": CARD}) + "\n")
    builder = StreamBuilder("job", CONFIG)
    builder.source(FileSpout(folder / "in.jsonl", of=Payment)).write(PrintSink())
    return builder


@pytest.mark.parametrize("build", [in_step, without_state, in_window, in_source])
@pytest.mark.slow
def test_a_masked_value_is_in_no_reason_or_group(build, tmp_path):
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(build(tmp_path).create_topology())
        now = running.wait_until(lambda now: now.dead_letters, 120)
        stored = running.dead_letters(by_error=True)
    (group,) = stored.groups
    (reason,) = [component.dead_letter_reason for component in now.components.values() if component.dead_letters]
    for text in (stored.letters[0].error, group.pattern, group.examples[0].error, reason):
        assert CARD not in text
        assert "***" in text
