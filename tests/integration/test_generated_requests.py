"""Requests that schemathesis generates from the OpenAPI document. Each answer must be as the document says."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
import schemathesis

from kit.placed import project_module
from rainband.core.config.settings import Config
from rainband.local.cluster import LocalCluster
from rainband.ui.openapi import DOCUMENT
from rainband.ui.server import PageServer

Case = schemathesis.Case[Any]
sales = project_module("sales")
REQUESTS = schemathesis.Config.from_dict(
    {
        "parameters": {"path.name": "sales"},
        "generation": {
            "max-examples": 10,
            "deterministic": True,
            "database": "none",
            "with-security-parameters": False,  # every request gets the token, so none may count on its absence
        },
        "operations": [
            # It takes as long as the request says.
            {
                "include-path": "/api/topologies/{name}/profile",
                "parameters": {"query.seconds": 0},
                "generation": {"max-examples": 1},
                "phases": {"coverage": {"enabled": False}},
            },
            {
                "include-path": "/api/topologies/{name}/probe",
                "generation": {"max-examples": 1},
                "phases": {"coverage": {"enabled": False}},
            },
            # No schema can say which components and conditions there are.
            {
                "include-path-regex": "/(tap|state|rows|dead-letters|dead-letters/(replay|discard))$",
                "checks": {"positive_data_acceptance": {"expected-statuses": ["2xx", "400"]}},
            },
            # `with_state` and `drop_state` exclude each other, and there is no version to return to.
            {
                "include-path-regex": "/rollback(/dry-run)?$",
                "checks": {"positive_data_acceptance": {"expected-statuses": ["400", "409"]}},
            },
        ],
        "max-stream-events": 1,
        "request-timeout": 40,
    }
)
SCHEMA = schemathesis.openapi.from_dict(DOCUMENT, config=REQUESTS)


# Without a parameter, pytest 9.2 gives all operations one id, and xdist runs only the first.
@pytest.fixture(scope="module", params=["sales"])
def page(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PageServer]:
    with (
        LocalCluster(processes=True, supervisors=1, slots=4) as cluster,
        PageServer(cluster, Config({"ui.port": 0}), tmp_path_factory.mktemp("state")) as server,
    ):
        running = cluster.submit(sales.topology(workers=1, silent_s=0))
        running.wait_until(lambda now: now.acked > 100, timeout_s=60)
        yield server


def refusals_are_one_line(_: schemathesis.CheckContext, response: schemathesis.Response, __: Case) -> None:
    if response.status_code >= 400:
        message = response.json()["message"]
        assert len(message.splitlines()) == 1, message


@SCHEMA.parametrize()
def test_each_answer_is_documented(case: Case, page: PageServer) -> None:
    headers = {"Authorization": f"Bearer {page.token}"}
    case.call_and_validate(base_url=page.address, headers=headers, additional_checks=[refusals_are_one_line])
