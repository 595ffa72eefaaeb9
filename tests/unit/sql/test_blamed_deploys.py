"""A query dead-letters rows without raising, and health still finds the deploy that is to blame."""

import pytest

from rainband import LocalCluster
from rainband.cli.submitting.deploy_checks import report_passed
from rainband.sql import Query

SCRIPT = """
CREATE TABLE orders WITH (connector = 'generated', example = 'orders', rate = 30);
SELECT CAST(CASE WHEN cents % 4 = 0 THEN {text} ELSE '1' END AS INT) AS amount FROM orders
"""


@pytest.mark.slow
def test_only_the_deploy_that_brings_the_first_dead_letters_is_not_verified():
    verdicts = []
    with LocalCluster(virtual_clock=True) as cluster:
        for text in ("'2'", "region", "upper(region)"):
            running = cluster.submit(Query(SCRIPT.format(text=text)).topology(), replace=True)
            cluster.advance(3)
            fields = report_passed(running, [], 3, print)
            verdicts.append((fields["verified"], [finding.rollback_to for finding in fields["findings"]]))
    assert verdicts == [(True, []), (False, [1]), (True, [0])]
