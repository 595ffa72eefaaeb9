"""Running totals that the first releases have kept in one map for each bucket."""

import pytest

from rainband import drive_topology, read_state
from rainband.sql import Query
from rainband.sql.running.operators import totals

pytestmark = pytest.mark.slow
SCRIPT = """
    SET buckets = 2;
    CREATE TABLE t (k {}, n BIGINT) WITH (connector = 'file', path = 'in.jsonl', follow = true);
    CREATE TABLE sums WITH (connector = 'sql', url = 'sqlite:///unused.db', key = 'k');
    INSERT INTO sums SELECT k, sum(n) AS n FROM t GROUP BY k
"""


def add_to_map(operator, partials):
    """Store new groups as those releases did."""
    added = {group: tuple(values) for group, *values in partials}
    operator.bolt.totals.update(added)
    operator.bolt.version += 1
    return list(added.values())


@pytest.mark.parametrize("config", [{}, {"topology.state.memory.mb": 1}], ids=["in memory", "on disk"])
@pytest.mark.parametrize("kind", ["BIGINT", "DOUBLE"])
def test_the_restore_moves_all_totals_to_records(kind, config, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    with drive_topology(Query(SCRIPT.format(kind)).topology(), config=config) as job:
        with monkeypatch.context() as patch:
            patch.setattr(totals.TotalsOperator, "_add", add_to_map)
            job.send("t", *[{"k": key, "n": key} for key in range(24)])
        job.deploy(Query(SCRIPT.format(kind)).topology())
        job.savepoint("converted")
        monkeypatch.delattr(totals, "move_totals_to_records")
        job.send("t", *[{"k": key, "n": 1000} for key in range(12)])
        job.kill_worker()
        job.send("t", *[{"k": key, "n": 1000} for key in range(12, 24)])
        assert {row["k"]: row["n"] for row in job.written()} == {key: key + 1000 for key in range(24)}
        job.savepoint("saved")
    assert len([entry for entry in read_state("saved") if entry.name == "totals"]) == 24
