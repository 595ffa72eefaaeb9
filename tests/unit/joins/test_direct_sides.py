"""A join on fields reads its sources without `key_by` bolts, and stores the same as with them."""

import json
import subprocess
import sys
from dataclasses import asdict, dataclass
from pathlib import Path

import pytest

from kit.edits.rows import T0
from kit.edits.runs import start_waiting
from rainband import RetryLater, drive_topology
from rainband.errors import Refused
from rainband.sinks import FileSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

ONE_FIELD = ("user",), ("buyer",)
TWO_FIELDS = ("user", "shop"), ("buyer", "store")


@dataclass
class Click:
    user: str
    shop: int
    n: int
    at: float


def read(builder, name, fields, **options):
    spout = FileSpout(f"{name}.jsonl", outputs=(*fields, "n", "at"), event_time="at", follow=True)
    return builder.source(spout, name=name, **options)


def number_of(element):
    return element.n if isinstance(element, Click) else element and element["n"]


def describe(pair):
    return {"key": pair.key, "left": number_of(pair.left), "right": number_of(pair.right)}


def wait(pair):
    raise RetryLater(5)


def fail(pair):
    raise ValueError("no price")


def shop(keys=ONE_FIELD, *, filtered=False, method="outer_join", after=describe, tasks=1, of=None, config=None):
    builder = StreamBuilder("shop", config)
    clicks = read(builder, "clicks", TWO_FIELDS[0], of=of)
    orders = read(builder, "orders", TWO_FIELDS[1])
    clicks = clicks.filter(bool) if filtered else clicks
    within = {"within_s": (0, 10)} if method == "outer_join" else {}
    join = getattr(clicks.key_by(*keys[0]), method)
    pairs = join(orders.key_by(*keys[1]), **within, lateness_s=0, name="pairs", parallelism=tasks)
    pairs.map(after).write(FileSink("out"), name="out")
    return builder.create_topology()


def list_rows(users, at):
    return [[f"u{user}", user % 3, user, T0 + at] for user in users]


def finish(job):
    for spout in ("clicks", "orders"):
        job.advance_watermark(spout, T0 + 1000)
    job.advance(2)
    return sorted([(row["left"], row["right"]) for row in job.written("out")], key=str)


def list_senders(builder, join):
    return [source.component for source in builder.create_topology().plan.components[join].inputs]


def test_later_steps_keep_their_generated_names():
    builder = StreamBuilder("shop")
    clicks, orders = read(builder, "clicks", ["user"]), read(builder, "orders", ["buyer"])
    pairs = clicks.key_by("user").join(orders.key_by("buyer"), (0, 10), 0)
    pairs.map(describe, name="described")
    builder.stream("described").key_by(lambda row: row["key"]).count()
    assert list_senders(builder, "join") == ["clicks", "orders"]
    assert list_senders(builder, "count")[0] == "key_by-3"


@pytest.mark.parametrize(
    ("sides", "senders"),
    [
        (lambda clicks, orders: (clicks.key_by("user"), orders.key_by(len)), ["clicks", "len"]),
        (lambda clicks, orders: (clicks.key_by("user", name="by"), orders.key_by("buyer")), ["by", "orders"]),
        (lambda clicks, orders: (clicks.key_by("user", "n"), orders.key_by(tuple)), ["key_by", "tuple"]),
        (lambda clicks, orders: (clicks.key_by("user"), clicks.key_by("n")), ["key_by", "key_by-2"]),
    ],
)
def test_a_side_keeps_its_bolt_if_it_needs_one(sides, senders):
    builder = StreamBuilder("shop")
    left, right = sides(read(builder, "clicks", ["user"]), read(builder, "orders", ["buyer"]))
    left.join(right, (0, 10), 0)
    assert list_senders(builder, "join") == senders


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keys", "of", "config"),
    [(ONE_FIELD, Click, {}), (TWO_FIELDS, None, {}), (TWO_FIELDS, Click, {"topology.state.memory.mb": 1})],
)
def test_kept_rows_survive_kills_rescaling_and_a_step_that_comes_and_goes(keys, of, config):
    versions = [(True, 2), (True, 3), (False, 2), (False, 3)]
    with drive_topology(shop(keys, of=of, tasks=2, config=config)) as job:
        for version, (filtered, tasks) in enumerate(versions):
            job.send("clicks", *list_rows(range(10 * version, 10 * version + 10), at=0))
            job.kill_worker("pairs")
            job.deploy(shop(keys, of=of, filtered=filtered, tasks=tasks, config=config))
        job.send("orders", *list_rows(range(1, 41), at=1))
        assert finish(job) == sorted([(0, None), (None, 40), *[(n, n) for n in range(1, 40)]], key=str)
        assert job.written("out")[0]["key"] == ("u1" if keys == ONE_FIELD else ("u1", 1))


@pytest.mark.parametrize("filtered", [False, True])
@pytest.mark.parametrize("of", [None, Click])
def test_waiting_rows_stay_on_their_side_when_a_step_comes_or_goes(filtered, of):
    with drive_topology(shop(filtered=filtered, of=of, after=wait)) as job:
        job.send("orders", *list_rows([1, 2], at=1))
        start_waiting(job, "clicks", *[asdict(Click(*row)) for row in list_rows([1, 2], at=0)])
        job.deploy(shop(filtered=not filtered, of=of, tasks=2), wait_s=1)
        assert finish(job) == [(1, 1), (2, 2)]


@pytest.mark.parametrize(("before", "after"), [(False, False), (False, True), (True, False)])
def test_a_letter_is_replayed_on_its_side(before, after):
    with drive_topology(shop(TWO_FIELDS, filtered=before, after=fail), raise_errors=False) as job:
        job.send("orders", *list_rows([1], at=1))
        job.send("clicks", *list_rows([1, 2], at=0))
        job.send("orders", *list_rows([2], at=1))
        letters = [(letter.stream, letter.values["value"]["n"]) for letter in job.dead_letters().letters]
        assert sorted(letters) == [("left", 1), ("right", 2)]
        job.deploy(shop(TWO_FIELDS, filtered=after, tasks=3))
        job.replay_dead_letters()
        assert finish(job) == [(1, 1), (2, 2)]


@pytest.mark.parametrize("method", ["outer_join", "asof_join"])
def test_a_late_row_and_a_bad_key_cost_only_themselves(method):
    with drive_topology(shop(method=method, tasks=2), raise_errors=False) as job:
        job.send("orders", *list_rows([1], at=50))
        job.send("clicks", [["u1"], 0, 7, T0 + 50], *list_rows([1], at=50), *list_rows([2], at=0))
        assert finish(job) == [(1, 1)]
        assert [letter.component for letter in job.dead_letters().letters] == ["clicks"]
        (late,) = job.dead_letters(late=True).letters
        assert late.values == {"key": "u2", "value": {"user": "u2", "shop": 2, "n": 2, "at": T0}}


def test_a_bad_key_does_not_keep_a_row_from_another_reader_of_its_source():
    builder = StreamBuilder("shop")
    clicks, orders = read(builder, "clicks", ["user"]), read(builder, "orders", ["buyer"])
    clicks.key_by("user").join(orders.key_by("buyer"), (0, 10), 0)
    clicks.write(FileSink("archive"), name="archive")
    with drive_topology(builder.create_topology(), raise_errors=False) as job:
        job.send("clicks", [["a list"], 7, T0])
        assert [row["n"] for row in job.written("archive")] == [7]


def test_the_letter_of_a_removed_key_by_bolt_passes_a_step_that_mends_its_key():
    def build(*, key_by_name=None, is_archived=False, is_mended=False):
        builder = StreamBuilder("shop")
        clicks, orders = read(builder, "clicks", ["user"]), read(builder, "orders", ["buyer"])
        if is_archived:
            clicks.write(FileSink("archive"), name="archive")
        if is_mended:
            clicks = clicks.map(lambda click: {"user": click["user"][0], "n": click["n"]}, name="mend")
        pairs = clicks.key_by("user", name=key_by_name).join(orders.key_by("buyer"), (0, 10), 0, name="pairs")
        pairs.map(describe).write(FileSink("out"), name="out")
        return builder.create_topology()

    with drive_topology(build(key_by_name="by-user"), raise_errors=False) as job:
        job.send("orders", ["u1", 1, T0])
        job.send("clicks", [["u1"], 7, T0])
        job.deploy(build())
        job.deploy(build(is_archived=True, is_mended=True))
        job.replay_dead_letters()
        assert finish(job) == [(7, 1)]
        assert job.written("archive") == []


def test_a_deploy_refuses_another_key():
    with drive_topology(shop()) as job:
        for keys in TWO_FIELDS, (("user",), ("store",)):
            with pytest.raises(Refused, match="the key of 'pairs' was"):
                job.deploy(shop(keys))


def test_masking_the_right_key_masks_the_key_of_the_join():
    assert "user" in shop().plan.fields_to_mask(["buyer"])


@pytest.mark.slow
@pytest.mark.parametrize("previous_release", ["845a1d74"], indirect=True)  # the last whose joins had key_by bolts
def test_state_letters_and_waiting_rows_of_an_earlier_release_continue(previous_release, tmp_path):
    script = [sys.executable, Path(__file__).with_name("stalled_join.py"), tmp_path]
    stalled = json.loads(subprocess.check_output([*previous_release.prefix, *script, "stall"], cwd=tmp_path))
    assert set(stalled["letters"]) == {"key_by", "pairs"}
    assert stalled["executed"]["key_by"] < stalled["emitted"]["clicks"]
    resumed = json.loads(subprocess.check_output([*script, "resume"]))
    assert sorted(resumed["executed"]) == ["clicks", "orders", "out", "pairs"]
    assert resumed["letters"] == ["clicks"] * 300  # the bad keys, of which some were waiting in key_by
    rows = [json.loads(line) for path in tmp_path.glob("out/*.jsonl") for line in path.read_text().splitlines()]
    assert sorted((row["left"], row["right"]) for row in rows) == [(n, n) for n in range(3000)]
