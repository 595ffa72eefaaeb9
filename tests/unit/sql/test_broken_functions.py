"""A function that always raises stops the line, and bad rows do not."""

from types import SimpleNamespace

import pyarrow as pa
import pytest

from kit.queries import cluster_to_kill_in, outcome, run, table, topology_of, written
from rainband import RetryLater
from rainband.sql.database import Function, connect
from rainband.sql.running.execution.broken_functions import FunctionWatch
from rainband.sql.running.execution.steps import SAMPLE_ROWS, Step, as_rows

SERVICE = SimpleNamespace()


def failing_below(least):
    def checked(number: int) -> int:
        if number < least:
            raise ValueError("too small")
        return number

    return [checked]


def script(folder, **options):
    return table(folder, "a", [{"id": number} for number in range(20)], **options) + "SELECT checked(id) FROM a"


@pytest.mark.slow
def test_rows_wait_for_the_corrected_function(tmp_path):
    text = script(tmp_path, follow=True)
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(text, functions=failing_below(99)))
        cluster.advance(8)
        outage = running.statistics().components["result-rows"].outage
        assert outage == "every call to checked fails: ValueError: too small"
        assert not outcome(running).dead
        running = cluster.submit(topology_of(text, functions=failing_below(1)), replace=True)
        cluster.advance(3)
        assert sorted(written()) == [(number,) for number in range(1, 20)]
        assert [letter.values["id"] for letter in outcome(running).dead] == [0]


@pytest.mark.slow
def test_a_good_row_releases_the_bad_batch_before_it(tmp_path):
    result = run(script(tmp_path, batch_rows=10), functions=failing_below(19))
    assert result.rows == [(19,)]
    assert sorted(letter.values["id"] for letter in result.dead) == list(range(19))
    assert not result.statistics.components["result-rows"].outage


def test_a_broken_function_is_not_tried_on_every_row_of_a_large_batch():
    seen = set()

    def typo(number: int) -> int:
        seen.add(number)
        raise NameError("nubmer")

    watch = FunctionWatch(Function.of("typo", typo))
    step = Step(connect([watch.function]), ["SELECT __number, typo(id) AS result FROM __input"], [watch])
    with pytest.raises(NameError):
        step.compute(pa.table({"id": range(5000)}), as_rows)
    assert len(seen) == SAMPLE_ROWS


class RpcError(Exception):
    def code(self):
        return "StatusCode.UNAVAILABLE"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("error", "lost"), [(ConnectionRefusedError, 19), (RpcError, 19), (KeyError, 19), (RetryLater, 0)]
)
def test_health_suggests_retry_later_for_network_errors(tmp_path, error, lost):
    def checked(number: int) -> int:
        if number > 0 and SERVICE.is_down:
            raise error
        return number

    SERVICE.is_down = True
    with cluster_to_kill_in() as cluster:
        running = cluster.submit(topology_of(script(tmp_path, follow=True), functions=[checked]))
        cluster.advance(4)
        assert ("raise RetryLater" in str(running.statistics().health)) is (error in (ConnectionRefusedError, RpcError))
        SERVICE.is_down = False
        cluster.advance(8)
        assert len(written()) == 20 - lost
