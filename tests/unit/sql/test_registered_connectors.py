"""A package registers connectors through entry points. The tests make such packages."""

import json
import sys

import pytest

from kit.queries import run
from rainband import LocalCluster, UsageError
from rainband.connectors import Connector
from rainband.connectors.registry import registered, usable_connectors
from rainband.sql import Query, QueryRefused
from rainband.ui.editor.forms.connector_forms import connector_forms

DESCRIPTIONS = """
from rainband.connectors import Connector, Option

PIGEON = Connector(
    title="Carrier pigeons", spout="lofts:Arrivals", sink="lofts:Board", table="lofts.Rings", named="loft",
    takes_deletions=True, gives_changes=True, source_options={"loft": Option("Loft", "Where they land.")},
)
RINGS = Connector(table="lofts:Rings", named="loft", needs_key=True)
TEXTS = Connector(spout="lofts:Arrivals", named="loft", json_form="text")
STRICT = Connector(spout="lofts:Arrivals", named="loft", has_schema=True)
LOST = Connector(sink="lofts_of_nobody:Board")
WRONG = Connector(sink="lofts:Rings")
"""
CLASSES = '''
from rainband import Sink
from rainband.sources import Reader, Source, SourceSpout
from rainband.tables import ServerTable

LOFTS, BOARD = {}, {}


class Arrivals(SourceSpout):
    """Reads what pigeons bring."""

    def __init__(self, loft: str, *, follow: bool = False, of=None, **ignored):
        super().__init__(Loft(loft, follow), of=of)


class Loft(Source):
    def __init__(self, name, follow):
        self.name, self.ends = name, not follow

    def open(self, partition, position):
        return Letters(self, position or 0)


class Letters(Reader):
    def __init__(self, loft, position):
        self.loft, self.position = loft, position

    def read(self, limit):
        rows = LOFTS[self.loft.name][self.position :][:limit]
        self.position += len(rows)
        self.ended = self.loft.ends and not rows
        return rows


class Board(Sink):
    """Pins rows up."""

    def __init__(self, *, key=(), delete_if=None):
        self.key, self.delete_if = key, delete_if

    def write(self, tups, batch):
        for tup in tups:
            if self.delete_if and all(tup[name] == value for name, value in self.delete_if.items()):
                del BOARD[tup[self.key[0]]]
            else:
                BOARD[tup[self.key[0]]] = tup["n"]


class Rings(ServerTable):
    """Knows whose ring it is."""

    def __init__(self, name: str, *, key, prefix: str = ""):
        super().__init__(name)
        self.key, self.prefix = key, prefix

    def find(self, keys):
        return [(key, {"owner": f"{self.prefix}{self.name} {self.key} {key}"}) for key in keys]
'''
ENTRIES = """
Pigeon = pigeons:PIGEON
rings = pigeons:RINGS
texts = pigeons:TEXTS
strict = pigeons:STRICT
lost = pigeons:LOST
wrong = pigeons:WRONG
broken = pigeons_of_nobody:X
plain = pigeons:Option
twice = pigeons:PIGEON
file = pigeons:PIGEON
"""


def install(folder, package, entries):
    (info := folder / f"{package}-1.0.dist-info").mkdir()
    (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {package}\nVersion: 1.0\n")
    (info / "entry_points.txt").write_text(f"[rainband.connectors]\n{entries}\n")
    registered.cache_clear()


@pytest.fixture
def lofts(tmp_path, monkeypatch):
    (tmp_path / "pigeons.py").write_text(DESCRIPTIONS)
    (tmp_path / "lofts.py").write_text(CLASSES)
    install(tmp_path, "pigeons", ENTRIES)
    install(tmp_path, "doves", "twice = doves:DOVE")
    monkeypatch.syspath_prepend(tmp_path)
    yield __import__("lofts")
    registered.cache_clear()
    for name in ("pigeons", "lofts"):
        sys.modules.pop(name, None)


@pytest.mark.slow
def test_its_changes_keep_its_sink_current(lofts):
    changes = [("insert", 1, "a"), ("insert", 2, "a"), ("insert", 3, "b")]
    lofts.LOFTS["roof"] = [dict(zip(("op", "id", "k"), change, strict=True)) for change in changes]
    query = Query("""
        CREATE TABLE roof (id INT PRIMARY KEY, k TEXT) WITH (connector = 'PIGEON', follow = true);
        CREATE TABLE counts (k TEXT PRIMARY KEY, n BIGINT) WITH (connector = 'pigeon');
        INSERT INTO counts SELECT k, count(*) FROM roof GROUP BY k""")
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(query.topology())
        running.wait_until(lambda _: lofts.BOARD == {"a": 2, "b": 1}, 60)
        lofts.LOFTS["roof"] += [{"op": "delete", "id": 3}, {"op": "update", "id": 1, "k": "c"}]
        running.wait_until(lambda _: lofts.BOARD == {"a": 1, "c": 1}, 60)
        lofts.LOFTS["roof"] += [{"op": "truncate"}]
        running.wait_until(lambda _: not lofts.BOARD, 60)


@pytest.mark.slow
def test_a_lookup_join_asks_its_table(lofts):
    lofts.LOFTS["roof"] = [{"ring": 7}]
    script = """
        CREATE TABLE roof (ring INT) WITH (connector = 'pigeon');
        CREATE TABLE owners (id INT PRIMARY KEY, owner TEXT) WITH (connector = 'rings', prefix = 'in ', cache_s = 5);
        SELECT owner FROM roof JOIN owners ON ring = id"""
    assert run(script).rows == [("in owners ['id'] 7",)]
    with pytest.raises(QueryRefused, match=r"can only be used for lookups.*cache_s"):
        Query(script.replace(", cache_s = 5", ""))
    with pytest.raises(QueryRefused, match="has no PRIMARY KEY"):
        Query(script.replace(" PRIMARY KEY", ""))


@pytest.mark.slow
def test_it_says_how_json_comes_and_whether_columns_may_be_missing(lofts):
    lofts.LOFTS["roof"] = [{"j": json.dumps({"a": 1})}]
    script = "CREATE TABLE roof (j JSON, k TEXT) WITH (connector = '{}'); SELECT json_type(j) FROM roof"
    assert [run(script.format(name)).rows for name in ("pigeon", "texts")] == [[("VARCHAR",)], [("OBJECT",)]]
    lofts.LOFTS["roof"] += [{"j": 1, "k": None}] * 2
    assert len(run(script.format("strict")).dead) == 1


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("'pigeno'", "there is no connector 'pigeno'.*Did you mean pigeon"),
        ("'pigeon', folow = true", "has no option folow.*Did you mean follow"),
        ("'lost'", "the sink lofts_of_nobody:Board cannot be imported: ModuleNotFoundError"),
        ("'wrong'", "lofts:Rings is not a subclass of rainband:Sink"),
        ("'broken'", "'broken' of the package pigeons cannot be loaded: ModuleNotFoundError"),
        ("'plain'", "Its entry point must refer to a rainband.connectors.Connector"),
        ("'twice'", "doves and pigeons each register a connector 'twice'"),
    ],
)
def test_only_who_names_a_broken_connector_gets_its_error(lofts, options, error):
    with pytest.raises(QueryRefused, match=f"(?s){error}"):
        Query(f"CREATE TABLE t (a INT) WITH (connector = {options}); FROM t")


def test_no_package_takes_the_name_of_a_built_in_connector(lofts, tmp_path, caplog):
    (tmp_path / "t.csv").write_text("a\n1\n")
    assert run(f"CREATE TABLE t WITH (connector = 'file', path = '{tmp_path}/t.csv'); FROM t").rows == [(1,)]
    assert "the one from pigeons is ignored" in caplog.text


def test_damaged_metadata_of_one_package_hides_no_other(lofts, tmp_path):
    install(tmp_path, "crows", "no equals sign")
    assert "pigeon" in usable_connectors()


def test_the_editor_has_forms_for_those_that_work(lofts):
    forms = connector_forms.__wrapped__()
    assert forms["pigeon", "source"].title == forms["pigeon", "sink"].title == "Carrier pigeons"
    names = {field.name for field in forms["rings", "source"].fields}
    assert names >= {"option.loft", "option.prefix", "option.cache_s"}
    assert "option.ignored" not in {field.name for field in forms["pigeon", "source"].fields}
    assert {name for name, _ in forms}.isdisjoint({"lost", "wrong", "broken", "plain", "twice"})


@pytest.mark.slow
def test_a_worker_says_that_it_lacks_the_package(lofts, tmp_path):
    topology = Query("CREATE TABLE roof (a INT) WITH (connector = 'pigeon'); FROM roof").topology()
    (tmp_path / "pigeons-1.0.dist-info" / "entry_points.txt").unlink()
    registered.cache_clear()
    with LocalCluster(virtual_clock=True) as cluster, pytest.raises(Exception, match="'pigeon' is not installed here"):
        cluster.submit(topology).wait_until(lambda now: now.drained, 30)


@pytest.mark.parametrize(
    "fields", [{}, {"sink": dict}, {"sink": "a:B", "json_form": "json"}, {"sink": "a:B", "sink_options": {"a": "A"}}]
)
def test_a_wrong_description_is_refused(fields):
    with pytest.raises(UsageError):
        Connector(**fields)
