"""A plugin that makes a leaked file or socket fail the test that leaked it.

Python warns about an open file when it collects it, and warnings are errors. If the file is part of a reference cycle,
that would happen during some later test. Collecting is slow, so it is done only if a test has left new descriptors.
"""

import gc
import os

import pytest


@pytest.fixture(autouse=True)
def collect_leaked_files(request):
    before = set(os.listdir("/dev/fd"))
    yield
    if set(os.listdir("/dev/fd")) - before:
        request.node.funcargs.clear()
        gc.collect()
