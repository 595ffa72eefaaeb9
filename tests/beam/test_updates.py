"""What an update decides. The cluster is only a record of the last plan; test_cluster.py updates real jobs."""

import collections
from contextlib import nullcontext
from types import SimpleNamespace

import apache_beam as beam
import msgspec
import pytest
from apache_beam.internal import cloudpickle_pickler
from apache_beam.pvalue import AsList
from apache_beam.transforms.window import FixedWindows
from beam.pipelines import pipeline

from rainband import Refused
from rainband.beam import ReadFromSpout, launching, runner
from rainband.beam.updates import Update
from rainband.sources import IterableSpout


@pytest.fixture
def submit(monkeypatch):
    """Returns the side input in each slot of the step 'Bill', and the state that is dropped."""

    def record(client, topology, update, keep_state):
        submit.components = topology.plan.components
        submit.dropped = update.state_changes(topology.components)["drop_state"] if update else []
        return SimpleNamespace(name="job")

    def submit(build, mapping=None):
        p = pipeline("--rainband_nimbus=127.0.0.1:1", "--job_name=job", *["--update"] * bool(submit.components))
        monkeypatch.setattr(launching, "update_of", lambda *_: Update(submit.components, mapping or {}, submit.stored))
        build(p, p | "Orders" >> ReadFromSpout(IterableSpout([0])))
        p.run()
        entries = [entry.split() for one in submit.components.values() for entry in one.layout]
        return {int(words[2]): words[-1].partition(".")[0] for words in entries if words[0] == "side"}

    submit.components, submit.stored = {}, list
    monkeypatch.setattr(launching, "connect", lambda *_: nullcontext(object()))
    monkeypatch.setattr(launching, "submit", record)
    monkeypatch.setattr(runner, "RainbandResult", lambda *_: None)
    return submit


def bill(*names, step="Bill"):
    def build(p, orders):
        orders | step >> beam.Map(print, *[AsList(p | name >> beam.Create([name])) for name in names])

    return build


def as_from_release_0_2(submit):
    for name, one in submit.components.items():
        layout = {entry: value for entry, value in one.layout.items() if entry in ("kind", "window", "coder")}
        submit.components[name] = msgspec.structs.replace(one, layout=layout)


@pytest.mark.parametrize("is_old", [False, True])
def test_side_inputs_keep_their_places(submit, is_old):
    assert submit(bill("Prices", "Rates")) == {0: "Prices", 1: "Rates"}
    if is_old:
        as_from_release_0_2(submit)
    assert submit(bill("Levies", "Rates", "Prices")) == {0: "Prices", 1: "Rates", 2: "Levies"}
    assert submit(bill("Prices", "Rates")) == {0: "Prices", 1: "Rates"}
    assert submit(bill("Levies", "Rates")) == {1: "Rates", 3: "Levies"}
    assert submit(bill("Levies", "Fees", step="Pay"), {"Bill": "Pay", "Rates": "Fees"}) == {1: "Fees", 3: "Levies"}


def test_a_bounded_side_input_is_kept_with_a_warning_or_read_again(submit, caplog):
    submit(bill("Prices"))
    assert submit(bill("Prices")) == {0: "Prices"}
    assert "keeps the values that it has. If they have changed, read the input again" in caplog.text
    assert '{"Prices": ""}' in caplog.text
    assert submit(bill("Prices"), {"Prices": ""}) == {1: "Prices"}
    assert {"Prices.Impulse", "Prices.Impulse.spout"} <= set(submit.dropped)


def with_prices(use):
    def build(p, orders):
        prices = p | "Prices" >> beam.Create([("tea", 1)])
        orders | "Bill" >> beam.Map(print, AsList(prices))
        use(p, orders, prices)

    return build


@pytest.mark.parametrize(
    "use",
    [
        lambda p, orders, prices: orders | "Audit" >> beam.Map(print, AsList(prices)),
        lambda p, orders, prices: orders | "Audit" >> beam.Map(print, AsList(prices | beam.CombinePerKey(sum))),
        lambda p, orders, prices: prices | beam.io.WriteToText("/unused"),
    ],
)
def test_a_new_reader_of_a_bounded_input_that_was_read_is_refused(submit, use):
    submit(with_prices(lambda *_: None))
    with pytest.raises(Refused, match="would stay empty, because 'Prices' has already been read"):
        submit(with_prices(use))
    submit(with_prices(use), {"Prices": ""})


def test_a_stream_that_misses_earlier_elements_gets_a_warning(submit, caplog):
    def use(p, orders, prices):
        (orders, prices) | "Both" >> beam.Flatten() | "Audit" >> beam.Map(print, AsList(orders))

    submit(with_prices(lambda *_: None))
    submit(with_prices(use))
    assert "'Both' gets nothing from 'Prices'" in caplog.text
    assert "the new side input 'Orders' of 'Audit' will receive only new elements" in caplog.text


def test_a_side_input_cannot_change_its_windows(submit):
    def in_windows(size):
        return lambda p, orders: (
            orders | "Bill" >> beam.Map(print, AsList(orders | beam.WindowInto(FixedWindows(size))))
        )

    submit(in_windows(10))
    with pytest.raises(Refused, match=r"had FixedWindows\(0, 10\) .* but now has FixedWindows\(0, 20\)"):
        submit(in_windows(20))


def count_by(kind):
    def build(p, orders):
        pairs = orders | "Key" >> beam.Map(lambda row: (kind(row), 1)) | beam.WindowInto(FixedWindows(10))
        pairs | "Count" >> beam.GroupByKey()

    return build


def forms_of(submit, name):
    entries = [entry for one in submit.components.values() for entry in one.layout]
    return [entry.partition(" as ")[2] for entry in entries if f".{name}(a) as " in entry]


def test_the_form_that_release_0_2_has_stored_is_kept(submit, caplog):
    submit(count_by(collections.namedtuple("Old", "a")))
    as_from_release_0_2(submit)
    rare, usual = (cloudpickle_pickler.dumps(collections.namedtuple("Old", "a")) for _ in range(2))
    submit.stored = lambda: [("Count", repr([form + b"\0" for form in (rare, usual, usual)]))]
    for _ in range(2):
        submit(count_by(collections.namedtuple("Old", "a")))
        assert forms_of(submit, "Old") == [usual.decode()]
    assert "has split equal keys of the class" in caplog.text
