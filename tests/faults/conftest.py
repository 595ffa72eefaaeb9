"""For each test a cluster, described by its module's CLUSTER, and a topology, described by `@attacked(...)`."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from kit.chaos import SHORT, Arena, Case
from kit.placed import LONG

UPLOADS_CHECKED: set[str] = set()  # once per file


def name_of(request: pytest.FixtureRequest) -> str:
    return request.module.__name__.rpartition(".")[2].removeprefix("test_")


@pytest.fixture(scope="module")
def shared_cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Arena]:
    """For a file that sets SHARES_CLUSTER, because its tests leave the daemons alone."""
    with Arena(tmp_path_factory.mktemp(name_of(request)), **request.module.CLUSTER) as made:
        yield made
        made.end_cleanly()


@pytest.fixture
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Arena]:
    """Real daemons; at the end of the test nothing of them may be left."""
    if getattr(request.module, "SHARES_CLUSTER", False):
        yield request.getfixturevalue("shared_cluster")
        return
    options = getattr(request.module, "CLUSTER", {})
    if request.node.get_closest_marker("short_leases"):
        options = {**options, "settings": SHORT}
    name = name_of(request)
    with Arena(tmp_path_factory.mktemp(name), **options) as made:
        yield made
        made.end_cleanly(checks_uploads=LONG or name not in UPLOADS_CHECKED)
        UPLOADS_CHECKED.add(name)


@pytest.fixture
def case(cluster: Arena, request: pytest.FixtureRequest) -> Iterator[Case]:
    """A topology under load, named after its test."""
    marked = request.node.get_closest_marker("attacked")
    options = dict(marked.kwargs) if marked is not None else {}
    name = "".join(letter if letter.isalnum() else "-" for letter in request.node.name.removeprefix("test_"))
    made = cluster.case(name[:60].strip("-"), **options)
    try:
        made.wait_flowing()
        yield made
    finally:
        made.kill()
