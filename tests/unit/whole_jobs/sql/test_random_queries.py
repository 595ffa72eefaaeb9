"""Random queries give DuckDB's result, through kills, deploys, savepoints and an upgrade. See `kit.random_sql`."""

import os

import pytest

from kit.random_sql.cases import make_case
from kit.random_sql.parameters import UNTYPED_NAMES, VALUES
from kit.random_sql.playing import check, check_upgrade, start_earlier_release
from kit.restless import restless
from rainband.sql import QueryRefused

IS_LONG = bool(os.environ.get("RAINBAND_LONG"))
SEEDS = range(400 if IS_LONG else 5)
UPGRADE_SEEDS = range(400, 500 if IS_LONG else 402)
RESTLESS_SEEDS = range(500, 700 if IS_LONG else 503)
PARAMETER_SEEDS = range(700, 900 if IS_LONG else 703)
PARAMETER_UPGRADE_SEEDS = range(909, 950 if IS_LONG else 910)


@pytest.fixture(scope="module")
def earlier_release(previous_release):
    with start_earlier_release(previous_release.prefix) as process:
        yield process


@pytest.mark.parametrize("seed", SEEDS)
def test_a_random_query_gives_the_result_of_duckdb(tmp_path, seed):
    try:
        check(make_case(seed), tmp_path)
    except QueryRefused as error:
        pytest.skip(f"the query is refused: {error}")


@pytest.mark.parametrize("seed", RESTLESS_SEEDS)
def test_a_random_query_gives_that_result_on_a_restless_clock(tmp_path, seed):
    with restless(seed):
        test_a_random_query_gives_the_result_of_duckdb(tmp_path, seed)


@pytest.mark.parametrize("seed", UPGRADE_SEEDS)
def test_a_random_query_continues_from_an_earlier_release(tmp_path, earlier_release, seed):
    if not check_upgrade(make_case(seed), tmp_path, earlier_release):
        pytest.skip("that release cannot run the query")


@pytest.mark.parametrize("seed", PARAMETER_SEEDS)
def test_a_random_query_with_parameters_gives_the_result_of_duckdb(tmp_path, seed):
    try:
        check(make_case(seed, VALUES), tmp_path)
    except QueryRefused as error:
        pytest.skip(f"the query is refused: {error}")


@pytest.mark.parametrize("seed", PARAMETER_UPGRADE_SEEDS)
def test_a_random_query_with_parameters_continues_from_an_earlier_release(tmp_path, earlier_release, seed):
    if not check_upgrade(make_case(seed, UNTYPED_NAMES), tmp_path, earlier_release):
        pytest.skip("that release cannot run the query")
