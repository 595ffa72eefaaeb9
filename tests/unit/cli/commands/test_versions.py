from kit.connectors import piped
from rainband.client.review import repeated
from rainband.sinks import PrintSink
from rainband.sources import IterableSpout, PostgresChanges


def warnings(spout):
    return [line for line in repeated(piped("job", spout, PrintSink()).plan, "noon") if line.startswith("spout rows")]


def test_a_rollback_with_state_names_the_spouts_that_cannot_go_back():
    (failing,) = warnings(PostgresChanges("orders", url="postgresql://127.0.0.1/shop", outputs=["id"]))
    (skipping,) = warnings(IterableSpout(lambda: iter([(1,)]), outputs=["id"]))
    assert "fails if it has read anything since noon" in failing
    assert "lacks its rows since noon" in skipping
    assert warnings(IterableSpout([(1,)], outputs=["id"])) == []
