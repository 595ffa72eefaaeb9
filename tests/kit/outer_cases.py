"""A plugin that keeps the first and last case of each test, for a stage that repeats tests on another Python."""

from collections import defaultdict

import pytest

# These read stored data, bytecode or annotations, so any case may depend on the version of Python.
KEPT_WHOLE = ("/promises/", "/topology/", "/packaging/", "fingerprint", "hints", "models")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    cases_by_test = defaultdict(list)
    for item in items:
        if not any(part in item.nodeid.partition("::")[0] for part in KEPT_WHOLE):
            cases_by_test[item.nodeid.partition("[")[0]].append(item)
    inner = {case for cases in cases_by_test.values() for case in cases[1:-1]}
    config.hook.pytest_deselected(items=list(inner))
    items[:] = [item for item in items if item not in inner]
