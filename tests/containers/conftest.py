import pytest
from containers.engine import Engine


@pytest.fixture(scope="session")
def built():
    """An engine with the image, which the compose file has built."""
    with Engine() as engine:
        engine.make_base_images()
        engine.run("docker-compose", "build")
        yield engine


@pytest.fixture
def engine(built):
    yield built
    # pytest shows this only if the test has failed.
    for name in built.run("podman", "ps", "--all", "--format={{.Names}}").split():
        print(f"--- {name}\n{built.logs(name)[-5000:]}")
    built.clear()
