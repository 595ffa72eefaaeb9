"""The tests in this folder take whole jobs through kills, deploys and random inputs in one process. All are slow."""

import pytest


def pytest_itemcollected(item):
    item.add_marker(pytest.mark.slow)
