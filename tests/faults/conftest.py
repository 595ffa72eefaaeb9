"""For each test a cluster, described by its module's CLUSTER, and a topology, described by `@attacked(...)`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from kit.chaos import SHORT, Arena, Case
from kit.leftovers import wait_none
from kit.placed import LONG


class Clusters:
    """The clusters of one file, one at a time. Starting daemons costs as much as most tests, so they are reused."""

    def __init__(self, name: str, folders: pytest.TempPathFactory) -> None:
        self.name, self.folders = name, folders
        self.arena: Arena | None = None
        self.options: dict[str, Any] = {}
        self.has_checked_uploads = False

    def take(self, options: dict[str, Any]) -> Arena:
        if options != self.options:
            self.end()
        if self.arena is None:
            self.arena, self.options = Arena(self.folders.mktemp(self.name), **options).__enter__(), options
        return self.arena

    def keep(self) -> None:
        """The next test finds no topology, and nothing in the logs."""
        arena, self.arena = self.arena, None
        try:
            arena.end_topologies()
            wait_none(arena.client.topologies, 10.0, "topologies")
        except BaseException:
            arena.close()
            raise
        arena.forget_logs()
        self.arena = arena

    def end(self) -> None:
        arena, self.arena = self.arena, None
        if arena is not None:
            try:
                self.end_cleanly(arena)
            finally:
                arena.close()

    def end_cleanly(self, arena: Arena) -> None:
        """Checking the uploads takes a restart of Nimbus, so once per file has to do."""
        arena.end_cleanly(checks_uploads=LONG or not self.has_checked_uploads)
        self.has_checked_uploads = True


@pytest.fixture(scope="module")
def clusters(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Clusters]:
    made = Clusters(request.module.__name__.rpartition(".")[2].removeprefix("test_"), tmp_path_factory)
    yield made
    made.end()


@pytest.fixture(autouse=True)
def free_slots(clusters: Clusters, request: pytest.FixtureRequest) -> None:
    """A test that starts its own cluster needs the ports of the idle one."""
    if "cluster" not in request.fixturenames:
        clusters.end()


@pytest.fixture
def cluster(clusters: Clusters, request: pytest.FixtureRequest) -> Iterator[Arena]:
    """Real daemons. They serve the next test only if this one has passed and has left them alone."""
    options = getattr(request.module, "CLUSTER", {})
    if request.node.get_closest_marker("short_leases"):
        options = {**options, "settings": SHORT}
    arena, failures = clusters.take(options), request.session.testsfailed
    yield arena
    is_spoiled = arena.was_harmed or request.node.get_closest_marker("spoils_cluster")
    if LONG or is_spoiled or request.session.testsfailed > failures:
        clusters.end()
    else:
        clusters.keep()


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
