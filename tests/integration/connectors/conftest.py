import pytest

from rainband import LocalCluster


@pytest.fixture
def cluster():
    """Its workers are processes, so that their connections die with them."""
    with LocalCluster(processes=True, supervisors=1, slots=1) as made:
        yield made


@pytest.fixture(scope="module")
def shared_cluster():
    """Like `cluster`, for tests that kill their topologies."""
    with LocalCluster(processes=True, supervisors=1, slots=1) as made:
        yield made
