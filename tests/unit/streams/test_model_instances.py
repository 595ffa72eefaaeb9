"""Steps get an instance equal to the one that the model's constructor makes, and its code runs once per record."""

import json
import logging
import socket
import threading
from collections import Counter, defaultdict
from copy import deepcopy
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from functools import partial
from types import SimpleNamespace
from uuid import UUID

import attrs
import msgspec
import pytest
from pydantic import AliasPath, BaseModel, Field, field_validator, model_validator
from sqlalchemy import create_engine, orm

from rainband import Bolt, LocalCluster, Tuple, UnknownField, as_model, drive_topology
from rainband.formats.fields import with_remainders
from rainband.sources import FileSpout, IterableSpout, KafkaSpout, PushSource, SocketSpout
from rainband.sources.capture.changes import Change, Relation, Transaction
from rainband.sources.capture.rows import RowMaker
from rainband.streams import StreamBuilder, run_stream
from rainband.topology.tuples import Source, make_tuple

ROWS = 9  # enough to be converted by column
RUNS, SEEN, FLAGS = Counter(), defaultdict(list), {}


@pytest.fixture(autouse=True)
def clean_notes(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for notes in RUNS, SEEN, FLAGS:
        notes.clear()


def to_cents(name, euros):
    RUNS[name] += 1
    return euros * 100


class Patch(BaseModel):
    id: int
    name: str | None = None
    city: str | None = None


class Open(BaseModel, extra="allow"):
    id: int


class Priced(BaseModel):
    price: int
    _gross: int = 0

    @field_validator("price")
    @classmethod
    def convert(cls, euros):
        return to_cents("Priced", euros)

    @model_validator(mode="after")
    def add_tax(self):
        self._gross = self.price + to_cents("Priced", 1)
        return self


class Lowered(BaseModel):
    code: str
    _written: str = ""

    def model_post_init(self, context):
        RUNS["Lowered"] += 1
        self._written, self.code = self.code, self.code.lower()


@dataclass
class Bill:
    fees: list[int]
    day: str

    def __post_init__(self):
        self.fees.append(to_cents("Bill", 5))
        self.day = date.fromisoformat(self.day)
        self.summary = (sum(self.fees), self.day)


@attrs.define
class Converted:
    cents: int = attrs.field(converter=partial(to_cents, "Converted"))


class Packed(msgspec.Struct):
    cents: int

    def __post_init__(self):
        self.cents = to_cents("Packed", self.cents)


RECORDS = {
    Patch: {"id": 1, "name": None},
    Open: {"id": 1, "color": "red"},
    Priced: {"price": 3},
    Lowered: {"code": "AB"},
    Bill: {"fees": [1], "day": "2026-03-04"},
    Converted: {"cents": 3},
    Packed: {"cents": 3},
}


def describe(instance):
    parts = ("__dict__", "__pydantic_fields_set__", "__pydantic_private__")
    return repr(instance), deepcopy([getattr(instance, name, None) for name in parts])


def see(instance):
    if FLAGS.get("fails"):
        raise ValueError(f"not {instance!r}")
    SEEN[type(instance)].append(describe(instance))
    return 1_700_000_000


def dicts(model):
    return [deepcopy(RECORDS[model]) for _ in range(ROWS)]


def instances(model):
    return [model(**record) for record in dicts(model)]


def lines(model):
    return "\n".join(map(json.dumps, dicts(model)))


def file_spout(model, **options):
    with open(path := f"{model.__name__}.jsonl", "w") as file:
        file.write(lines(model))
    return FileSpout(path, **{"of": model} | options)


def job(make_spout=file_spout, add_steps=lambda stream, name: stream.map(see, name=name), models=RECORDS, config=None):
    builder = StreamBuilder("models", config)
    for model in models:
        add_steps(builder.source(make_spout(model), of=model, name=model.__name__), f"{model.__name__}.step")
    return builder.create_topology()


def run(*arguments, sources=None, **options):
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(job(*arguments, **options), sources=sources)
        cluster.advance(2)
        return running.errors()


def push():
    spouts = {model: PushSource(of=model) for model in RECORDS}
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(job(spouts.get))
        for model, spout in spouts.items():
            for instance in instances(model):
                spout.put(instance)
            spout.end()
        cluster.advance(2)


class Typed(Bolt):
    def execute(self, tup):
        assert len(tup) == len(tup.values) == len(tup.fields)
        see(as_model(tup, globals()[tup.component]))


def add_bolt(stream, name):
    stream.builder.set_bolt(name, Typed(), parallelism=2).shuffle_grouping(name.removesuffix(".step"))


def keep(kept, instance):
    kept = [*kept, instance]
    return kept, list(map(see, kept)) if len(kept) == ROWS else []


def send_to_state(make_rows):
    topology = job(add_steps=lambda stream, name: stream.key_by(bool).map_with_state(keep, start=[], name=name))
    rows = {model.__name__: make_rows(model) for model in RECORDS}
    with drive_topology(topology) as driver:
        for name in rows:
            driver.send(name, *rows[name][1:])
        driver.advance(5)
        driver.kill_worker()
        for name in rows:
            driver.send(name, rows[name][0])


def add_count(stream, name):
    stream.map(see, name=name).key_by(bool).count(name=f"{name}.count")


def replay(topology, make_successor=None, wait_s=60):
    FLAGS["fails"] = True
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(topology)
        cluster.advance(wait_s)
        if make_successor:
            running = cluster.submit(make_successor(), replace=True)
        FLAGS["fails"] = False
        cluster.advance(2)
        running.replay_dead_letters()
        cluster.advance(5)


def feed():
    with socket.create_server(("127.0.0.1", 0)) as server, LocalCluster() as cluster:
        server.settimeout(60)
        for model in RECORDS:
            topology = job(lambda model: SocketSpout(*server.getsockname(), of=model), models=[model])
            running = cluster.submit(topology, name=model.__name__)
            with server.accept()[0] as connection:
                connection.sendall(lines(model).encode() + b"\n")
                running.wait_until(lambda _, model=model: len(SEEN[model]) == ROWS, 60)
                running.kill(wait_s=0)


def context_of(spout, fields):
    context = spout.source_context(None)
    context.decoder._use_fields(with_remainders(context.decoder.fields, fields))
    return context


def receive(model, fields, rows):
    source = Source("spout", "default", 1, fields, has_remainder=True)
    return [as_model(make_tuple((*row, row.remainder), source, None), model) for row in rows]


class Filtering(KafkaSpout):
    def decode(self, message):
        values = super().decode(message)
        return [*values[:-1], FLAGS["last"]] if "last" in FLAGS else values


def decode_messages(model):
    spout = Filtering("topic", servers="unused", of=model)
    messages = spout.make_source().messages
    messages.context = context_of(spout, spout.outputs)
    given = [SimpleNamespace(value=line.encode, timestamp=lambda: (0, 0)) for line in lines(model).splitlines()]
    return receive(model, spout.outputs, messages._rows(given, [], []))


def capture_changes(model):
    spout = IterableSpout([], of=model)
    fields = (*spout.outputs, "op")
    relation = Relation(1, "table", dict.fromkeys(RECORDS[model], json.loads), ())
    cells = [json.dumps(value).encode() for value in RECORDS[model].values()]
    changes = [Change("insert", relation, cells, Transaction(1, 0.0))] * ROWS
    return receive(model, fields, RowMaker(context_of(spout, fields).decoder, "op", as_dict=False).rows(changes))


WAYS = {
    "of on the spout": run,
    "of on the stream": lambda: run(partial(file_spout, of=None)),
    "metadata": lambda: run(partial(file_spout, metadata=["path"])),
    "listed dicts": lambda: run(dicts),
    "listed instances": lambda: run(instances),
    "pushed instances": push,
    "instances as test rows": lambda: run(sources={model.__name__: instances(model) for model in RECORDS}),
    "event_time": lambda: run(partial(file_spout, event_time=see), lambda stream, name: stream.map(repr, name=name)),
    "a bolt in two workers": lambda: run(add_steps=add_bolt, config={"topology.workers": 2}),
    "sent dicts, state and a kill": lambda: send_to_state(dicts),
    "sent instances, state and a kill": lambda: send_to_state(instances),
    "dead letters": lambda: replay(job()),
    "dead letters after a deploy": lambda: replay(job(add_steps=add_count), partial(job, add_steps=add_count)),
    "a feed": feed,
    "an overridden decode": lambda: [see(made) for model in RECORDS for made in decode_messages(model)],
    "change capture": lambda: [see(made) for model in RECORDS for made in capture_changes(model)],
}


@pytest.mark.slow
@pytest.mark.parametrize("way", WAYS)
def test_instances_equal_those_of_the_constructor(way):
    expected = {model: list(map(describe, instances(model))) for model in RECORDS}
    runs = RUNS.copy()
    RUNS.clear()
    WAYS[way]()
    assert dict(SEEN) == expected
    assert runs == RUNS


def test_a_field_that_decode_assigns_counts_as_set():
    FLAGS["last"] = "Oslo"
    assert decode_messages(Patch)[0].model_dump(exclude_unset=True) == {"id": 1, "name": None, "city": "Oslo"}


@dataclass
class Box:
    label: str

    def __post_init__(self):
        self.label = self.label.strip()
        self.size = FLAGS.get("size", 0)


def corrected_hook(self):
    self.label = self.label.strip()
    self.size = 2


@pytest.mark.slow
@pytest.mark.parametrize("of", [Box, None])
@pytest.mark.parametrize(("label", "wait_s"), [("a", 60), (" a", 60), (" a", 0.5)])
def test_letters_and_waiting_rows_get_attributes_from_the_corrected_model(monkeypatch, of, label, wait_s):
    monkeypatch.setitem(RECORDS, Box, {"label": label})
    make_job = partial(job, partial(file_spout, of=of), add_count, [Box])

    def correct():
        if label == "a":
            FLAGS["size"] = 2
        else:
            monkeypatch.setattr(Box, "__post_init__", corrected_hook)
        return make_job()

    replay(make_job(), correct, wait_s)
    assert [parts[0] for _, parts in SEEN[Box]] == [{"label": "a", "size": 2}] * ROWS


@attrs.define(slots=False)
class Logged(Converted):
    def __attrs_post_init__(self):
        self.log, self.table = logging.getLogger("orders"), FLAGS


class Indexed(BaseModel):
    cents: int
    _index: dict = {}

    @model_validator(mode="after")
    def index(self):
        self._index[self.cents] = True
        return self


def read(model, rows, function):
    return list(run_stream(StreamBuilder("models").source(rows, of=model).map(function)))


def test_only_the_hook_runs_again_for_a_mutable_attribute():
    assert read(Logged, [{"cents": 3}], lambda row: [row.cents, row.table is FLAGS]) == [[300, True]]
    assert RUNS == {"Converted": 1}
    assert read(Indexed, [{"cents": 3}], lambda row: row._index) == [{3: True}]


@dataclass
class Changing:
    cents: int

    def __post_init__(self):
        self.lock = threading.Lock()
        self.cents *= 100


class Refusing(Changing):
    def __post_init__(self):
        assert self.cents < 100
        super().__post_init__()


class Constructed(BaseModel):
    cents: int
    _lock: object = None

    def __init__(self, cents):
        super().__init__(cents=cents * 100)
        self._lock = threading.Lock()


@pytest.mark.parametrize(
    ("model", "problem"),
    [(Changing, "changed a field"), (Refusing, "raised AssertionError"), (Constructed, "did not set _lock")],
)
def test_a_hook_that_cannot_be_repeated_gives_one_notice(model, problem):
    def add_step(stream, name):
        stream.map(lambda row: SEEN[model].append(row.cents))

    (notice,) = run(lambda _: [{"cents": 3}] * 2, add_step, [model])
    assert problem in repr(notice)
    assert SEEN[model] == [300, 300]


CARD = "4111111111111234"
BRANDS = {"4": "visa"}


@dataclass
class Payment:
    card: str
    tags: list[str]

    def __post_init__(self):
        RUNS["Payment"] += 1
        self.extra = FLAGS["make"](self)
        self.card = "****" + self.card[-4:]


class PrivatePayment(BaseModel):
    card: str
    tags: list[str]
    _extra: object = None

    def model_post_init(self, context):
        RUNS["Payment"] += 1
        self._extra = FLAGS["make"](self)
        self.card = "****" + self.card[-4:]

    @property
    def extra(self):
        return self._extra


def pay(model, make_attribute):
    """Return a spout's rows, the instances that a step makes of them, and the spout's notices."""
    FLAGS["make"] = make_attribute
    records = [{"card": CARD, "tags": ["gift"]} for _ in range(ROWS)]
    spout = IterableSpout(records, of=model)
    notices = run(lambda _: spout, lambda stream, name: stream.map(lambda _: None), [model])
    RUNS.clear()
    rows = context_of(spout, spout.outputs).decoder.objects(records)
    return rows, receive(model, spout.outputs, rows), notices


@pytest.mark.parametrize("model", [Payment, PrivatePayment])
def test_a_redacted_value_stays_in_the_spout(model):
    rows, payments, notices = pay(model, lambda payment: {"brands": [BRANDS[payment.card[0]]]})
    assert not any(CARD.encode() in row.remainder for row in rows)
    assert [(payment.card, payment.extra) for payment in payments] == [("****1234", {"brands": ["visa"]})] * ROWS
    assert payments[0].extra is not payments[1].extra
    assert (RUNS["Payment"], list(notices)) == (ROWS, [])


@pytest.mark.parametrize("model", [Payment, PrivatePayment])
@pytest.mark.parametrize(
    ("make_attribute", "is_right"),
    [
        (lambda payment: [payment.card[0]] * 1000, lambda payment: payment.extra == ["4"] * 1000),
        (lambda payment: payment.card[:2].upper, lambda payment: payment.extra() == "41"),
        (lambda payment: [BRANDS], lambda payment: payment.extra[0] is BRANDS),
        (lambda payment: [payment.tags], lambda payment: payment.extra[0] is payment.tags),
    ],
)
def test_a_notice_names_a_field_whose_original_value_is_carried(model, make_attribute, is_right):
    _, payments, (notice,) = pay(model, make_attribute)
    assert all(map(is_right, payments))
    assert "original value of its field 'card'" in notice.error


@pytest.mark.parametrize("model", [Payment, PrivatePayment])
def test_a_notice_names_a_redacted_field_that_the_row_itself_keeps(model):
    FLAGS["make"] = lambda payment: None
    spout = IterableSpout([{"card": CARD, "tags": []}] * ROWS, outputs=["card", "tags"])
    (notice,) = run(lambda _: spout, lambda stream, name: stream.map(lambda _: None), [model])
    assert "replaces its field 'card', but the rows keep the original value" in notice.error


def basket_model(is_fixed):
    @dataclass
    class Basket:
        text: str | None
        prices: str

        def __post_init__(self):
            self.text = FLAGS["tidy"](self.text)
            self.parts = self.prices.split(FLAGS["separator"])

        if is_fixed:
            note: str = ""

    return Basket


def add_up(basket):
    SEEN["totals"].append(sum(map(int, basket.parts)))


@pytest.mark.slow
@pytest.mark.parametrize("changes_model", [True, False])
@pytest.mark.parametrize(
    ("text", "tidy", "hides"),
    [
        (" Ann@X ", lambda text: text.strip().lower(), False),
        ("(030) 12-34", lambda text: "".join(filter(str.isdigit, text)), False),
        (None, lambda text: text or "unknown", False),
        (CARD, lambda text: "****" + text[-4:], True),
        ("?!", lambda text: "***", True),
    ],
)
def test_a_fixed_hook_fixes_its_dead_letters_unless_it_hides_a_value(text, tidy, hides, changes_model):
    def make_job(is_fixed):
        builder = StreamBuilder("baskets")
        spout = IterableSpout([{"text": text, "prices": "3,4"}], of=basket_model(is_fixed and changes_model))
        builder.source(spout, name="baskets").map(add_up, name="add", max_retries=0).key_by(bool).count(name="count")
        return builder.create_topology()

    FLAGS.update(tidy=tidy, separator=";")
    with LocalCluster(virtual_clock=True) as cluster:
        cluster.submit(make_job(is_fixed=False))
        cluster.advance(3)
        FLAGS["separator"] = ","
        running = cluster.submit(make_job(is_fixed=True), replace=True)
        running.replay_dead_letters(force=True)
        cluster.advance(3)
        notices = [record.error for record in running.errors() if "Basket" in record.error]
    assert SEEN["totals"] == ([] if hides else [7])
    assert ["'parts'" in notice for notice in notices] == ([True] if hides else [])


@dataclass
class Doubled:
    count: int
    price: Decimal

    def __post_init__(self):
        self.twice = self.count * 2


class Referenced(BaseModel):
    id: UUID
    patch: Patch
    note: str = ""


def test_the_values_of_a_passed_instance_are_converted():
    assert read(Doubled, [Doubled("3", 2)], lambda row: [row.twice, repr(row.price)]) == [[6, "Decimal('2')"]]
    record = {"id": str(UUID(int=1)), "patch": {"id": "1"}}
    assert read(Referenced, [Referenced.model_construct(**record)], repr) == [repr(Referenced(**record))]


class Event(BaseModel):
    user: int = Field(validation_alias=AliasPath("actor", "id"))


@pytest.mark.parametrize("of", [Event, None])
def test_an_instance_with_an_alias_path_can_be_listed_or_sent(of):
    event = Event(actor={"id": 7})
    assert read(Event, IterableSpout([event, {"actor": {"id": 7}}] * ROWS, of=of), repr) == [repr(event)] * 2 * ROWS
    with drive_topology(job(lambda _: KafkaSpout("in", servers="unused", of=of), models=[Event])) as driver:
        driver.send("Event", event)
    assert SEEN[Event] == [describe(event)]


def test_an_extra_that_cannot_be_sent_is_left_out():
    rows = [{"id": 1, "handle": object(), None: "surplus", "color": "red"}]
    assert read(Open, rows, Open.model_dump) == [{"id": 1, "color": "red"}]


@pytest.mark.slow
@pytest.mark.parametrize("add_steps", [add_count, add_bolt])
def test_masks_cover_extras(monkeypatch, add_steps):
    monkeypatch.setitem(RECORDS, Open, {"id": 1, "card": "4111-1111"})
    FLAGS["fails"] = True
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(job(add_steps=add_steps, models=[Open], config={"topology.tap.mask": ["card"]}))
        cluster.advance(60)
        for shown in running.errors(), running.dead_letters().letters:
            assert shown
            assert "4111-1111" not in repr(shown)


def test_as_model_takes_any_row_with_the_required_fields():
    assert as_model(Tuple.of([1, 2], ["id", "other"]), Patch).model_dump(exclude_unset=True) == {"id": 1}
    assert as_model(Tuple.of([1, msgspec.UNSET], ["id", "city"]), Patch) == Patch(id=1)
    assert as_model(Tuple.of([300], ["cents"]), Converted).cents == 300
    with pytest.raises(UnknownField, match="cents"):
        as_model(Tuple.of([1], ["id"]), Packed)


class Table(orm.MappedAsDataclass, orm.DeclarativeBase):
    pass


class Account(Table):
    __tablename__ = "accounts"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    name: orm.Mapped[str] = orm.mapped_column(default="nobody")


@pytest.mark.slow
def test_a_sqlalchemy_dataclass_can_be_saved():
    engine = create_engine("sqlite://")
    Table.metadata.create_all(engine)
    stream = StreamBuilder("accounts", {"topology.workers": 2}).source([{"id": "7"}], of=Account)
    with orm.Session(engine) as session:
        session.add_all(run_stream(stream))
        session.commit()
        assert session.query(Account.id, Account.name).all() == [(7, "nobody")]
    engine.dispose()
