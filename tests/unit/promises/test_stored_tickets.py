"""Stored answers of calls, rolling aggregates, and the positions of functions and of spouts with several tasks."""

from pathlib import Path

import pytest

from kit.releases import sample_fixture
from rainband import LocalCluster
from rainband.drpc import LocalDRPC

tickets = sample_fixture("tickets.zip")


def expect_parts(job, rows, phone):
    return {"desk-0": rows, "desk-1": rows, **dict.fromkeys(job.HALLS, rows), "phone": phone}


@pytest.mark.slow
def test_a_repeated_call_gets_its_stored_answer(tickets):
    import tickets_job as job

    with LocalDRPC() as drpc, LocalCluster() as cluster:
        cluster.submit(job.seats(drpc.address), start_from="seats.savepoint")
        assert [job.buy(drpc, order) for order in "cdab"] == [3, 4, 1, 2]


def test_rolling_aggregates_include_the_stored_and_the_waiting_rows(tickets):
    import sales_job
    import tickets_job as job

    job.append(Path("payments.jsonl"), map(job.make_payment, [*job.SECOND, 1000]))
    with LocalCluster(virtual_clock=True) as cluster:
        running = cluster.submit(job.spending(), start_from="spending.savepoint")
        cluster.advance(30)
        assert not running.errors()

    def describe(at):
        frame = [other for other in range(at % 2, at + 1, 2) if other >= at - 60]
        cents = [job.make_payment(other)["cents"] for other in frame]
        return at, sum(other >= at - 9 for other in frame), sum(cents), max(cents), len(set(cents))

    expected = list(map(describe, [*job.FIRST, *job.SECOND]))
    assert sales_job.select("at, payments, spent, most, prices", "spending") == expected


@pytest.mark.slow
def test_a_running_job_keeps_the_positions_of_its_tasks_and_calls_its_function_again(tickets):
    import tickets_job as job

    with job.cluster_of(tickets, 2 * job.ROWS) as client:
        running = client.topology("sales")
        running.wait_running(120)
        expected = expect_parts(job, 2 * job.ROWS, phone=2 * job.ROWS)
        running.wait_until(lambda _: sum(job.count_parts(running).values()) >= sum(expected.values()), 120)
        assert job.count_parts(running) == expected


@pytest.mark.slow
@pytest.mark.parametrize("hall_tasks", [1, 2, 3])
def test_a_savepoint_gives_each_task_its_own_offsets(tickets, hall_tasks):
    import tickets_job as job

    with LocalCluster(secrets={"rows": str(2 * job.ROWS)}) as cluster:
        running = cluster.submit(job.sales(hall_tasks), start_from="sales.savepoint")
        expected = expect_parts(job, 2 * job.ROWS, phone=2 * job.ROWS)
        running.wait_until(lambda _: sum(job.count_parts(running).values()) >= sum(expected.values()), 120)
        assert job.count_parts(running) == expected
