"""`-p` means the same on every command that runs a job."""

import json

import click
import pytest

from rainband.cli.main import rainband, run


@pytest.mark.parametrize("name", ["demo", "local", "sql", "submit", "rebalance"])
def test_a_command_that_runs_a_job_takes_it(name):
    command = rainband.get_command(click.Context(rainband), name)
    (option,) = [option for option in command.params if "-p" in option.opts]
    assert "topology.parallelism" in option.help


@pytest.mark.slow
def test_it_divides_a_query_without_changing_its_result(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "trips.csv").write_text("zone,fare\nPier,2\nPark,3\nPier,4\n")
    assert run(["sql", "-p", "2", "--json", "SELECT zone, sum(fare) AS fares FROM 'trips.csv' GROUP BY zone"]) == 0
    printed = capsys.readouterr()
    assert {row["zone"]: row["fares"] for row in map(json.loads, printed.out.splitlines())} == {"Pier": 6, "Park": 3}
    assert "With -p 2:" in printed.err
    assert "2 tasks" in printed.err
