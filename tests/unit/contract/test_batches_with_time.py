"""Full batches under event time, for bolts and for operators."""

import pytest

from rainband import (
    Bolt,
    Operator,
    ReliableSpout,
    State,
    StatefulBolt,
    TopologyBuilder,
    ValueRefused,
    complete_topology,
    run_bolt,
)

BATCHES = {"topology.batch.size": 10, "topology.batch.timeout.ms": 500}


class Seconds(ReliableSpout):
    outputs = ("key", "at")
    event_time = "at"
    next = 0

    def next_tuple(self):
        if self.next == 25:
            self.finish()
        else:
            self.emit([self.next % 2, self.next], message_id=self.next)
            self.next += 1


class Model(Bolt):
    outputs = ("at", "size")
    mixed_times = True

    def execute_batch(self, tups):
        for tup in tups:
            self.emit([tup["at"], len(tups)], time=tup.time)


class AsyncModel(Model):
    async def execute_batch(self, tups):
        super().execute_batch(tups)


class Times(Bolt):
    outputs = ("at", "size", "time")

    def execute(self, tup):
        self.emit([*tup, tup.time])


class StatefulTimes(Times, StatefulBolt):
    pass


@pytest.mark.parametrize("model", [Model, AsyncModel])
@pytest.mark.parametrize("reader", [Times, StatefulTimes])
def test_batches_fill_until_their_timeout_and_results_keep_their_times(model, reader):
    builder = TopologyBuilder("t")
    builder.set_spout("rows", Seconds())
    builder.set_bolt("model", model(), config=BATCHES).shuffle_grouping("rows")
    builder.set_bolt("times", reader()).global_grouping("model")
    found = complete_topology(builder.create_topology()).emitted("times")
    assert found == [(at, 10 if at < 20 else 5, at) for at in range(25)]


class Misdated(Bolt):
    outputs = ("n",)

    def execute(self, tup):
        self.emit([1], time=float("nan"))


def test_a_time_that_is_none_is_refused():
    with pytest.raises(ValueRefused, match="time=nan, which is not a time"):
        run_bolt(Misdated(), [[1]])


class Summing(Operator):
    def receive_batch(self, tups):
        for tup in tups:
            self.scope.select(tup)
            self.bolt.total += tup["at"]
            self.bolt.largest = max(self.bolt.largest, len(tups))
            self.scope.set_timer(100.0, "end")
            if tup["at"] == 13:
                raise ValueError("unlucky")

    def on_timer(self, at, name):
        self.bolt.emit([*self.bolt.key, self.bolt.total, self.bolt.largest])


class Sums(StatefulBolt, operator=Summing):
    outputs = ("key", "total", "largest")
    lateness_s = 0
    total = State(0)
    largest = State(0)


def test_the_batch_of_an_operator_is_one_transaction_over_many_keys():
    builder = TopologyBuilder("t")
    builder.set_spout("rows", Seconds())
    builder.set_bolt("sums", Sums(), config=BATCHES).fields_grouping("rows", ["key"])
    done = complete_topology(builder.create_topology(), raise_errors=False)
    assert sorted(done.emitted("sums")) == [(0, sum(range(0, 25, 2)), 10), (1, sum(range(1, 25, 2)) - 13, 10)]
    assert [letter[2] for letter in done.emitted("sums", "dead_letters")] == [(1, 13)]
