"""The contract of a schema registry, on Apicurio."""

import pytest
from servers.apicurio import Apicurio

from kit.connectors import serving
from kit.registry_contract import RegistryContract


@pytest.fixture(scope="module")
def registry():
    yield from serving(Apicurio)


class TestContract(RegistryContract):
    pass
