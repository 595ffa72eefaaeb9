"""`after_failure` lets user code reconnect, in every kind of bolt, sink and step."""

import asyncio
from itertools import pairwise

import pytest

from rainband import (
    Bolt,
    EmitRefused,
    FailTuple,
    InvalidTopology,
    LocalCluster,
    RainbandError,
    RetryLater,
    Sink,
    State,
    StatefulBolt,
    TopologyBuilder,
    complete_topology,
)
from rainband.sources import IterableSpout, PushSource


class Server:
    """A restart breaks all connections permanently."""

    def __init__(self):
        self.is_up = True
        self.epoch = 0
        self.rows = []
        self.repairs = []
        self.prepares = 0
        self.open_calls = 0
        self.now = lambda: 0.0

    def connect(self):
        if not self.is_up:
            raise ConnectionRefusedError("refused")
        return self.epoch

    def use(self, connection, *rows):
        if connection != self.epoch:
            raise ConnectionResetError("the connection is closed")
        self.rows += rows

    def stop(self):
        self.is_up = False
        self.epoch += 1


server = Server()


@pytest.fixture(autouse=True)
def new_server():
    server.__init__()


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True, raise_errors=False) as cluster:
        server.now = lambda: cluster.now
        yield cluster


class Connected:
    def prepare(self, context):
        server.prepares += 1
        self.connection = server.connect()

    def after_failure(self, error):
        assert isinstance(error, ConnectionResetError)
        assert not server.open_calls
        server.repairs.append(server.now())
        self.connection = server.connect()


class AsyncConnected(Connected):
    async def after_failure(self, error):
        await asyncio.sleep(0.01)
        super().after_failure(error)

    async def use(self, *rows):
        server.open_calls += 1
        try:
            await asyncio.sleep(0.01 * (1 + rows[0] % 5))
            server.use(self.connection, *rows)
        finally:
            server.open_calls -= 1


class Plain(Connected, Bolt):
    def execute(self, tup):
        server.use(self.connection, tup["n"])


class Blocking(Plain):
    blocking = True


class Batches(Connected, Bolt):
    def execute_batch(self, tups):
        server.use(self.connection, *[tup["n"] for tup in tups])


class Async(AsyncConnected, Bolt):
    async def execute(self, tup):
        await self.use(tup["n"])


class Stateful(Connected, StatefulBolt):
    seen = State(0)

    def execute(self, tup):
        self.seen += 1
        server.use(self.connection, tup["n"])


class BlockingStateful(Stateful):
    blocking = True


class AsyncStateful(AsyncConnected, StatefulBolt):
    seen = State(0)

    async def execute(self, tup):
        self.seen += 1
        await self.use(tup["n"])


class WaitingOut(BlockingStateful):
    waits_out = (Exception,)


class Timers(Connected, StatefulBolt):
    def execute(self, tup):
        self.set_real_timer(self.real_time() + 0.1, str(tup["n"]))

    def on_real_timer(self, at, name):
        server.use(self.connection, int(name))


class Writer(Connected, Sink):
    def write(self, tups, batch):
        server.use(self.connection, *[tup["n"] for tup in tups])


class BlockingWriter(Writer):
    blocking = True


class AsyncWriter(AsyncConnected, Sink):
    async def write(self, tups, batch):
        await self.use(*[tup["n"] for tup in tups])


class Staging(Connected, Sink):
    publish_staged_s = 0.5
    staged = ()

    def write(self, tups, batch):
        self.staged += tuple([tup["n"] for tup in tups])

    def publish_staged(self):
        server.use(self.connection, *self.staged)
        self.staged = ()


class Count(StatefulBolt):
    rows = State(0)

    def execute(self, tup):
        self.rows += 1


def job(source, bolt, has_state=True, config=None):
    builder = TopologyBuilder("job", config=config or {})
    builder.set_spout("rows", source)
    builder.set_bolt("work", bolt).fields_grouping("rows", ["key"])
    if has_state:
        builder.set_bolt("count", Count()).global_grouping("rows")
    return builder.create_topology()


def send(cluster, source, numbers, seconds):
    for n in numbers:
        source.put({"n": n, "key": n % 3})
    cluster.advance(seconds)


def check_survives_a_restart(cluster, source, topology):
    running = cluster.submit(topology)
    send(cluster, source, range(3), 3)
    server.stop()
    send(cluster, source, range(3, 20), 20)
    (finding,) = [finding for finding in running.statistics().health.findings if finding.kind == "stuck"]
    assert "after_failure raises ConnectionRefusedError: refused" in finding.text
    assert "reopen it" not in finding.cure
    server.is_up = True
    cluster.advance(25)
    now = running.statistics()
    assert (sorted(server.rows), now.dead_letters, server.prepares) == (list(range(20)), 0, 1)
    assert not any(component.outage for component in now.components.values())
    assert 3 < len(server.repairs) < 8
    assert all(later - earlier > 0.999 for earlier, later in pairwise(server.repairs))


STATELESS = [Plain, Blocking, Batches, Async]
STATEFUL = [Stateful, BlockingStateful, AsyncStateful, WaitingOut, Timers, Writer, BlockingWriter, AsyncWriter, Staging]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "has_state"), [*[(kind, False) for kind in STATELESS], *[(kind, True) for kind in STATELESS + STATEFUL]]
)
def test_rows_wait_until_the_hook_has_reconnected(cluster, kind, has_state):
    source = PushSource(outputs=["n", "key"])
    check_survives_a_restart(cluster, source, job(source, kind(), has_state))


class Lazy(Stateful):
    def prepare(self, context):
        self.connection = None

    def after_failure(self, error):
        self.connection = server.connect()


@pytest.mark.slow
def test_a_deploy_and_a_kill_lose_no_row_while_the_hook_fails(cluster):
    def version():
        return job(IterableSpout([(n, n % 3) for n in range(30)], outputs=["n", "key"]), Lazy())

    server.stop()
    cluster.submit(version())
    cluster.advance(3)
    cluster.kill_worker()
    cluster.advance(3)
    running = cluster.submit(version(), replace=True)
    assert cluster.now < 12
    server.is_up = True
    assert running.wait_drained(60).dead_letters == 0
    assert sorted(server.rows, key=lambda n: n % 3) == sorted(range(30), key=lambda n: n % 3)
    assert [running.state("work", key) for key in range(3)] == [{"seen": 10}] * 3


def rows(count):
    return IterableSpout([(n, n) for n in range(count)], outputs=["n", "key"])


class Picky(Bolt):
    gives_up_on = (KeyError,)
    max_retries = 0

    def __init__(self, error):
        self.error = error
        self.has_raised = set()

    def execute(self, tup):
        if tup["n"] % 2 and tup["n"] not in self.has_raised:
            self.has_raised.add(tup["n"])
            raise self.error

    def after_failure(self, error):
        server.repairs.append(error)


@pytest.mark.parametrize("error", [KeyError("n"), FailTuple("no"), RetryLater(0.1)], ids=type)
def test_the_hook_is_not_called_for_bad_rows_and_rate_limits(cluster, error):
    cluster.submit(job(rows(4), Picky(error))).wait_drained(60)
    assert server.repairs == []


@pytest.mark.slow
def test_frequent_errors_call_the_hook_once_a_second_and_delay_no_row(cluster):
    running = cluster.submit(job(rows(200), Picky(ValueError("odd"))))
    assert running.wait_drained(60).dead_letters == 100
    assert (len(server.repairs), cluster.now < 5) == (1, True)


class Misusing(StatefulBolt):
    outputs = ("n",)
    seen = State(0)

    def execute(self, tup):
        if not server.repairs:
            raise ConnectionError
        self.seen += 1
        self.emit([self.seen])

    def after_failure(self, error):
        for misuse in (lambda: self.emit([-1]), lambda: setattr(self, "seen", 100)):
            with pytest.raises(RainbandError) as refused:
                misuse()
            server.repairs.append(refused.type)


class AsyncMisusing(Misusing):
    async def execute(self, tup):
        super().execute(tup)


@pytest.mark.parametrize(("kind", "blocking"), [(Misusing, False), (Misusing, True), (AsyncMisusing, False)])
def test_the_hook_cannot_emit_or_use_state(kind, blocking):
    bolt = kind()
    bolt.blocking = blocking
    assert complete_topology(job(rows(1), bolt)).emitted("work") == [(1,)]
    assert (len(server.repairs), server.repairs[0]) == (2, EmitRefused)


class Flushing(Connected, Bolt):
    def execute(self, tup):
        pass

    def tick(self):
        server.use(self.connection, "tick")


class Aborting(StatefulBolt):
    """As in a database transaction, a bad row makes all later calls fail until a rollback."""

    is_aborted = False

    def execute(self, tup):
        if self.is_aborted:
            raise RuntimeError("the transaction is aborted")
        if tup["n"] in (10, 15, 30):
            self.is_aborted = True
            raise ValueError("bad row")
        server.rows.append(tup["n"])

    def after_failure(self, error):
        self.is_aborted = False


class AsyncAborting(Aborting):
    async def execute(self, tup):
        super().execute(tup)


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "max_retries"), [(Aborting, 5), (Aborting, 0), (AsyncAborting, 1)])
def test_a_row_is_not_given_up_because_the_hook_was_not_due(cluster, kind, max_retries):
    bolt = kind()
    bolt.max_retries = max_retries
    rows = IterableSpout([(n, n % 7) for n in range(60)], outputs=["n", "key"])
    running = cluster.submit(job(rows, bolt))
    running.wait_drained(60)
    assert sorted(letter.values["n"] for letter in running.dead_letters().letters) == [10, 15, 30]
    assert len(server.rows) == 57


def test_a_failed_tick_calls_the_hook(cluster):
    cluster.submit(job(PushSource(outputs=["key"]), Flushing(), config={"topology.tick.tuple.freq.secs": 1}))
    cluster.advance(0.5)
    server.epoch += 1
    cluster.advance(2)
    assert (len(server.repairs), server.rows) == (1, ["tick"])


class Reminder(StatefulBolt):
    in_order = False
    lateness_s = 0
    gives_up_on = (ConnectionRefusedError,)

    async def prepare(self, context):
        pass

    def execute(self, tup):
        self.set_timer(1)

    def on_timer(self, at, name):
        server.rows.append(server.connect())

    def after_failure(self, error):
        pass


def test_a_replay_calls_the_plain_timer_of_a_bolt_with_an_async_prepare(cluster):
    server.is_up = False
    running = cluster.submit(job(IterableSpout([(0, 0)], outputs=["n", "key"], event_time="n"), Reminder()))
    assert running.wait_drained(30).dead_letters == 1
    server.is_up = True
    assert running.replay_dead_letters().replayed == 1
    running.wait_drained(30)
    assert server.rows == [0]


class Typo(Plain):
    def prepare(self, context):
        self.connection = None

    def after_failure(self, error):
        raise NameError("conect")


def test_a_test_raises_the_error_of_a_broken_hook():
    with pytest.raises(NameError, match="conect"):
        complete_topology(job(rows(1), Typo()))


class Buggy(Bolt):
    def execute(self, tup):
        int("one")


@pytest.mark.parametrize("has_state", [True, False])
def test_health_suspects_a_bug_before_a_broken_connection(cluster, has_state):
    source = PushSource(outputs=["n", "key"])
    running = cluster.submit(job(source, Buggy(), has_state))
    for n in range(120):
        source.put({"n": n, "key": n})
    cluster.advance(4)
    cures = " ".join([finding.cure for finding in running.statistics().health.findings])
    assert cures.index("a bug or bad data.") < cures.index("If a connection has broken, reopen it in after_failure")
    running.kill(wait_s=0)


class Older(Plain):
    def after_failure(self, tup, error):
        raise AssertionError


class OlderAttribute(Plain):
    def __init__(self):
        self.after_failure = server.repairs.append


@pytest.mark.slow
@pytest.mark.parametrize("kind", [Older, OlderAttribute, type("OlderWriter", (Writer,), {"after_failure": "skip"})])
def test_other_uses_of_the_name_are_left_alone_and_health_names_the_hook(cluster, kind):
    source = PushSource(outputs=["n", "key"])
    running = cluster.submit(job(source, kind()))
    cluster.advance(0.5)
    server.epoch += 1
    send(cluster, source, range(20), 4)
    assert "reopen it in after_failure" in running.statistics().health.findings[0].cure
    assert all("closed" in error.error for error in running.errors())
    assert server.repairs == []


class Mixed(AsyncConnected, Plain):
    pass


def test_an_async_hook_needs_async_calls():
    with pytest.raises(InvalidTopology, match=r"after_failure\(\) is async, but the calls are not"):
        job(rows(1), Mixed())
