"""The classes of tests/unit/contract/test_storm_contract.py on real workers, with a kill."""

import cloudpickle
import pytest

from kit import spool
from rainband import LocalCluster

ROWS = 40
BAD = 33


@pytest.fixture(scope="module")
def cluster():
    cloudpickle.register_pickle_by_value(spool)  # workers cannot import the test kit
    with LocalCluster(processes=True, supervisors=1, slots=3) as cluster:
        yield cluster
    cloudpickle.unregister_pickle_by_value(spool)


@pytest.mark.parametrize(("kind", "style"), [("stateless", "plain"), ("sink", "blocking"), ("state", "async")])
def test_each_row_gets_its_verdict_after_processing(cluster, tmp_path, kind, style):
    journal = spool.Journal(tmp_path)
    spout = spool.ReliableSpool(journal, total=ROWS, max_retries=1)
    work = spool.Work(journal, bad=[BAD], max_retries=1)
    last = spool.LAST_STEPS[kind](journal)
    running = cluster.submit(spool.chain(spout, work, last, style=style, rate=10, workers=3))
    try:
        running.wait_until(lambda _: journal.rows("ack"), 60)
        cluster.kill_worker("work")
        running.wait_until(lambda statistics: statistics.restarts and statistics.drained, 60)
    finally:
        running.kill(wait_s=0)
    assert journal.rows("ack") == [row for row in range(ROWS) if row != BAD]
    assert (journal.rows("fail"), journal.early_acks()) == ([BAD], [])
