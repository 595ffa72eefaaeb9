"""A plugin that runs a fixed sixth of each file's cases if they need an engine or DuckDB, which take most of the time.

`make test` uses it outside CI, so that it takes about two minutes on two cores. CI adds the cases of its turn.
"""

import re
from collections import defaultdict
from functools import cache
from math import ceil
from zlib import crc32

import pytest

from kit.costs import IN_PROCESS

SHARE = 6
COSTLY_NAME = re.compile(
    r"LocalCluster|\bcluster\b|(run|drive|complete)_topology|run_stream|run_sql|duckdb|rainband\.sql"
)


@cache
def is_costly(path):
    return bool(COSTLY_NAME.search(path.read_text()))


def draw_fixed_sample(items):
    """Return the cases to run. The choice depends only on their ids, so a new test displaces at most one other."""
    kept, costly = set(), defaultdict(list)
    for item in items:
        if item.nodeid.startswith(IN_PROCESS) and is_costly(item.path):
            costly[item.path].append(item)
        else:
            kept.add(item)
    for cases in costly.values():
        cases.sort(key=lambda case: crc32(case.nodeid.encode()))
        kept.update(cases[: ceil(len(cases) / SHARE)])
    return kept


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    sample = draw_fixed_sample(items)
    config.hook.pytest_deselected(items=[item for item in items if item not in sample])
    items[:] = [item for item in items if item in sample]
