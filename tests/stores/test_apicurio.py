"""The contract of a schema registry, on Apicurio."""

import pytest
from servers.apicurio import Apicurio

from kit.connectors import serving
from kit.registry_contract import RegistryContract, record, register


@pytest.fixture(scope="module")
def registry():
    for server in serving(Apicurio):
        register(server, "warm-up", record("First", n="int"))  # it finishes starting during its first request
        yield server


class TestContract(RegistryContract):
    pass
