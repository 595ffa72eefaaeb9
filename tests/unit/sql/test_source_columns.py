"""The option `source_columns` lets a query keep its names, and its state, after a column was renamed."""

import pytest

from rainband.runtime.compatibility.mapping import StateMapping, savepoint_of_positions
from rainband.sql import Query, QueryRefused

RENAMED = ", source_columns = {'Name': 'full_name'}"


def topology(options, connector="postgres-changes", setting=""):
    script = f"""
        {setting}
        CREATE TABLE users (id INT PRIMARY KEY, name TEXT) WITH (connector = '{connector}', secret = 'shop'{options});
        CREATE TABLE names (name TEXT PRIMARY KEY, n BIGINT) WITH (connector = 'sql', secret = 'shop');
        INSERT INTO names SELECT name, count(*) FROM users GROUP BY name
    """
    return Query(script).topology("names")


@pytest.mark.slow
@pytest.mark.parametrize("connector", ["postgres-changes", "mysql-changes"])
@pytest.mark.parametrize("setting", ["", "SET consistency = 'transaction';"])
def test_the_state_of_a_query_fits_after_a_rename(connector, setting):
    old, new = [topology(options, connector, setting).plan for options in ("", RENAMED)]
    assert list(StateMapping(savepoint_of_positions(old, {}), new).problems()) == []


@pytest.mark.parametrize(
    ("options", "connector", "problem"),
    [
        (", source_columns = {'full_name': 'name'}", "postgres-changes", "'full_name', which is not a column"),
        (", source_columns = {'name': 'id'}", "postgres-changes", "two columns of users read the same one"),
        (", source_columns = 'name'", "postgres-changes", "source_columns is 'name'"),
        (RENAMED, "kafka", "'kafka' has no option source_columns"),
    ],
)
def test_mistakes_are_refused(options, connector, problem):
    with pytest.raises(QueryRefused, match=problem):
        topology(options, connector)
