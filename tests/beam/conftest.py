"""These tests need Beam, which has an environment of its own: see `make test-with WHAT=beam`."""

from importlib.util import find_spec

import pytest

collect_ignore_glob = [] if find_spec("apache_beam") else ["test_*.py"]


def pytest_itemcollected(item):
    item.add_marker(pytest.mark.filterwarnings("ignore:::apache_beam"))
