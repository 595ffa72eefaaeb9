"""With `SET consistency = 'transaction'`, a sink only shows results after whole transactions, and never goes back."""

import os
import signal
import sqlite3
from contextlib import closing, suppress
from random import Random
from struct import pack

import psycopg
import pytest
from servers.postgres import LogicalPostgres

from kit.needs import started
from kit.queries import cluster_to_kill_in, topology_of
from rainband import Client, LocalCluster, Refused
from rainband.connectors.postgres.pgoutput import Parser
from rainband.connectors.postgres.reader import ChangeReader
from rainband.connectors.postgres.spout import ChangeSource
from rainband.sources.capture.changes import Relation
from rainband.sources.messages import Trickle
from rainband.supervisor.embedded import EmbeddedCluster

pytestmark = pytest.mark.usefixtures("without_pandas")
SEEDS = range(40 if os.environ.get("RAINBAND_LONG") else 1)
TABLES = ("cash", "saved")
SCRIPT = """
SET consistency = 'transaction';
CREATE TABLE cash (id BIGINT PRIMARY KEY, cents BIGINT{more}) WITH (connector = 'postgres-changes', {source});
CREATE TABLE saved (id BIGINT PRIMARY KEY, cents BIGINT) WITH (connector = 'postgres-changes', {source});
CREATE TABLE total (one INT PRIMARY KEY, cents BIGINT, saved BIGINT) WITH (connector = 'sql', url = '{sink}');
CREATE TABLE wealth (id BIGINT PRIMARY KEY, cents BIGINT{more}) WITH (connector = 'sql', url = '{sink}');
INSERT INTO total SELECT 1, sum(cents), sum(saved)
  FROM (SELECT cents, 0 AS saved FROM cash UNION ALL SELECT cents, cents FROM saved);
INSERT INTO wealth SELECT cash.* REPLACE (cash.cents + saved.cents AS cents) FROM cash JOIN saved USING (id);
"""


class Bank:
    """Makes transactions as PostgreSQL would log them. `moments` has both results after each one."""

    def __init__(self, dice):
        self.dice, self.packets, self.lsn = dice, [], 100
        self.rows = {table: {} for table in TABLES}
        self.moments = []
        self.commit([(table, account, 1000) for account in range(12) for table in TABLES])

    def commit(self, changes):
        self.lsn += 100
        messages = [b"B" + pack("!QqI", self.lsn, 0, 0)]
        for table, account, cents in changes:
            self.rows[table][account] = cents
            cells = [b"t" + pack("!I", len(text)) + text for text in (b"%d" % account, b"%d" % cents)]
            messages.append(b"U" + pack("!I", TABLES.index(table)) + b"N" + pack("!H", 2) + b"".join(cells))
        messages.append(b"C" + pack("!BQQ", 0, self.lsn, self.lsn + 1))
        self.packets += [b"w" + bytes(24) + message for message in messages]
        cash, saved = self.rows.values()
        wealth = sorted((account, cash[account] + saved[account]) for account in cash)
        self.moments.append(([(sum(cents for _, cents in wealth), sum(saved.values()))], wealth))

    def transfer(self):
        """What is saved only grows, so no two moments are equal."""
        changes = []
        for _ in range(self.dice.choice([1, 1, 2, 30])):
            cents = self.dice.randint(1, 9)
            for table, amount in (("cash", -cents), ("saved", cents)):
                account = self.dice.randrange(12)
                self.rows[table][account] += amount
                changes.append((table, account, self.rows[table][account]))
        self.commit(changes)


class BankReader(ChangeReader):
    """The real reader behind its connection. It gets only the packets that have `arrived`."""

    def __init__(self, source, position):
        self.source, self.snapshot, self.has_fetched, self.next = source, None, False, 0
        self.trickle = Trickle()
        self.loop_thread = None
        self.place = self.position = position or (0, 0)
        self.last_transaction = self.place[0] if self.place[1] else 0
        self.parser = Parser(self.place, None)
        self.parser.relations = self.copied = {
            oid: Relation(oid, name, {"id": int, "cents": int}, ["id"]) for oid, name in enumerate(TABLES)
        }

    def _parse(self, limit, may_query=True):
        while self.next < self.bank.arrived and len(self.parser.changes) < limit:
            self.parser.feed(self.bank.packets[self.next])
            self.next += 1

    def _note_position(self):
        self.position = self.place

    def _has_read_all(self):
        return False

    commit = close = lag = lambda *_: 0


@pytest.fixture
def bank(monkeypatch):
    def opened(dice):
        monkeypatch.setattr(BankReader, "bank", Bank(dice), raising=False)
        monkeypatch.setattr(ChangeSource, "open", lambda source, _, position: BankReader(source, position))
        BankReader.bank.arrived = len(BankReader.bank.packets)
        return BankReader.bank

    return opened


def script_for(folder, batch_rows=7):
    source = f"url = 'postgresql://nobody/bank', batch_rows = {batch_rows}, batch_s = 0.1"
    text = SCRIPT.format(source=source, sink=f"sqlite:///{folder}/out.db", more="")
    return "SET topology.checkpoint.interval.secs = 0.2;" + text


def ask(folder, *statements):
    with closing(sqlite3.connect(folder / "out.db")) as database, database:
        return [database.execute(statement).fetchall() for statement in statements]


def shown(folder):
    with suppress(sqlite3.OperationalError):  # no table yet
        return tuple(ask(folder, "SELECT cents, saved FROM total", "SELECT * FROM wealth ORDER BY id"))
    return [], []


@pytest.mark.parametrize("seed", SEEDS)
def test_the_sink_only_shows_committed_moments_in_their_order(tmp_path, bank, seed):
    dice = Random(seed)
    bank, seen = bank(dice), [0]
    script = script_for(tmp_path, dice.choice([7, 20]))
    watcher, versions = sqlite3.connect(tmp_path / "out.db"), [None]

    def watch(_):
        versions.append(watcher.execute("PRAGMA data_version").fetchall())
        if versions[-1] == versions[-2]:
            return
        if (now := shown(tmp_path)) != ([], []) or len(seen) > 1:
            seen.append(bank.moments.index(now, seen[-1]))

    with closing(watcher), cluster_to_kill_in(seed) as cluster:
        cluster.submit(topology_of(script, parallelism=2, workers=2))
        for step in range(14):
            for _ in range(dice.randint(0, 3)):
                bank.transfer()
            bank.arrived = dice.choice([len(bank.packets), dice.randint(bank.arrived, len(bank.packets))])
            cluster.run(dice.uniform(0.05, 0.6), watch)
            if step in (4, 11):
                cluster.kill_worker(dice.choice(["transactions", "transactions-writer", "total-rows"]))
            elif step == 8:
                bank.transfer()
                bank.arrived = len(bank.packets) - 2  # so that rows are staged
                cluster.run(2, watch)
                cluster.submit(topology_of(script, parallelism=3, workers=2), replace=True)
        bank.arrived = len(bank.packets)
        cluster.run(30, lambda engine: watch(engine) or seen[-1] == len(bank.moments) - 1)
        assert seen[-1] == len(bank.moments) - 1
        assert len(set(seen)) > 2
        assert ask(tmp_path, "SELECT * FROM rainband_staged") == [[]]


def test_a_refused_row_is_one_dead_letter_also_if_it_was_staged(tmp_path, bank):
    bank = bank(Random(0))
    ask(tmp_path, "CREATE TABLE wealth (id BIGINT PRIMARY KEY, cents BIGINT CHECK (cents < 5000))")
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(script_for(tmp_path, batch_rows=1)))
        cluster.advance(2)
        bank.commit([("cash", 0, 9000), ("cash", 1, 8000), ("cash", 1, 1), ("saved", 2, 2)])
        bank.arrived = len(bank.packets) - 3
        cluster.advance(2)
        assert shown(tmp_path) == bank.moments[0]
        bank.arrived = len(bank.packets)
        cluster.advance(2)
        assert shown(tmp_path)[1][:3] == [(0, 2000), (1, 1001), (2, 1002)]
        assert [(each.values["id"], each.values["cents"]) for each in running.dead_letters().letters] == [(0, 10000)]


def test_a_new_topology_ignores_what_an_earlier_one_has_staged(tmp_path, bank):
    first = bank(Random(0))
    first.commit([("cash", 77, 1), ("saved", 77, 1), ("cash", 0, 1)])
    first.arrived = len(first.packets) - 2
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(script_for(tmp_path, batch_rows=1)))
        cluster.advance(3)
        assert ask(tmp_path, "SELECT * FROM rainband_staged") != [[]]
        running.kill()
        cluster.advance(60)
        second = bank(Random(0))
        cluster.submit(topology_of(script_for(tmp_path)))
        cluster.advance(3)
        assert shown(tmp_path) == second.moments[0]


def test_a_deploy_cannot_add_a_query(tmp_path, bank):
    bank(Random(0))
    script = script_for(tmp_path)
    with cluster_to_kill_in() as cluster:
        cluster.submit(topology_of(script))
        cluster.advance(2)
        with pytest.raises(Refused, match="consistency = 'transaction'"):
            cluster.submit(topology_of(script + "INSERT INTO total SELECT 2, count(*), 0 FROM cash"), replace=True)


@pytest.fixture(scope="module")
def server():
    with closing(started(LogicalPostgres)) as server:
        server.start()
        yield server


@pytest.fixture
def database(server):
    """The notes are too large for the log. A trigger records all that is written."""
    with psycopg.connect(server.url, autocommit=True) as database:
        database.execute("""
            DROP SCHEMA public CASCADE; CREATE SCHEMA public;
            CREATE TABLE cash (id bigint PRIMARY KEY, cents bigint, note text); ALTER TABLE cash ALTER note SET STORAGE EXTERNAL;
            CREATE TABLE saved (id bigint PRIMARY KEY, cents bigint);
            INSERT INTO cash SELECT n, 100, CASE WHEN n < 3 THEN repeat('x', 5000) END FROM generate_series(1, 500) n;
            INSERT INTO saved SELECT n, 0 FROM generate_series(1, 500) n;
            CREATE TABLE total (one int PRIMARY KEY, cents bigint, saved bigint);
            CREATE TABLE wealth (id bigint PRIMARY KEY, cents bigint, note text);
            CREATE TABLE seen (n serial, cents bigint, saved bigint, wealth bigint);
            CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
              'BEGIN INSERT INTO seen VALUES (DEFAULT, NEW.cents, NEW.saved, (SELECT sum(cents) FROM wealth)); RETURN NULL; END';
            CREATE CONSTRAINT TRIGGER note AFTER INSERT OR UPDATE ON total INITIALLY DEFERRED
              FOR EACH ROW EXECUTE FUNCTION note()""")  # noqa: E501
        yield database


def script_of(server):
    source = f"url = '{server.url}', batch_rows = 100, batch_s = 0.1"
    return SCRIPT.format(source=source, sink=server.url, more=", note TEXT")


def test_a_trigger_sees_only_committed_totals_through_a_kill_and_a_deploy(server, database, tmp_path):
    dice, committed = Random(1), [0]
    script = "SET topology.checkpoint.interval.secs = 0.5; SET topology.state.memory.mb = 16;" + script_of(server)

    def transfer():
        accounts = dice.choice([1, 1, 1, 2, 250])
        with database.transaction():
            for table, cents in (("cash", -1), ("saved", 1)):
                first = dice.choice([1, dice.randint(1, 250)])
                where = f"id >= {first} AND id < {first + accounts}"
                database.execute(f"UPDATE {table} SET cents = cents + {cents} WHERE {where}")
        committed.append(committed[-1] + accounts)

    def seen():
        return database.execute("SELECT cents, saved, wealth FROM seen ORDER BY n").fetchall()

    def run_for_a_while(running):
        """It keeps a few transactions ahead of the sink, so that a slow machine gets no long backlog."""

        def has_seen_enough(_):
            if len(committed) < 5 or (seen() and seen()[-1][1] >= committed[-4]):
                transfer()
            return len(seen()) >= enough

        enough = len(seen()) + 3
        running.wait_until(has_seen_enough, 200)

    with EmbeddedCluster(tmp_path, slots=2) as cluster, Client(cluster.address) as client:
        running = client.submit(topology_of(script, parallelism=2, workers=2))
        run_for_a_while(running)
        os.kill(running.wait_running(200).workers[-1].pid, signal.SIGKILL)
        run_for_a_while(running)
        database.execute("UPDATE cash SET id = -id WHERE id = 2; UPDATE saved SET id = -id WHERE id = 2")
        database.execute("UPDATE cash SET id = -id WHERE id = -2; UPDATE saved SET id = -id WHERE id = -2")
        running = client.submit(topology_of(script, parallelism=1, workers=2), replace=True)
        run_for_a_while(running)
        assert running.wait_until(lambda _: seen()[-1][1] == committed[-1], 200).dead_letters == 0
        assert database.execute("SELECT count(*) FROM pg_replication_slots WHERE active").fetchone() == (1,)
    assert {(cents, wealth) for cents, _, wealth in seen()} == {(50_000, 50_000)}
    saved = [saved for _, saved, _ in seen()]
    assert saved == sorted(saved)
    assert set(saved) <= set(committed)
    notes = database.execute("SELECT id, length(note) FROM wealth WHERE note > '' ORDER BY 1").fetchall()
    assert notes == [(1, 5000), (2, 5000)]


def test_a_deploy_cannot_add_the_setting(server, database):
    script = script_of(server)
    with LocalCluster() as cluster:
        running = cluster.submit(topology_of(script.replace("SET consistency = 'transaction';", "")))
        running.wait_until(lambda _: database.execute("SELECT * FROM total").fetchall(), 90)
        with pytest.raises(Refused, match="consistency = 'transaction'"):
            cluster.submit(topology_of(script), replace=True)
