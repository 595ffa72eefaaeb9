"""A benchmark of recoveries (`make soak WHAT=timings`): runs tests one by one, and judges their recorded times.

The tests themselves never judge a time, because that depends on what else the machine does.
"""

import os
import sys

import pytest

RECORDED = []


def record_time(took_s, limit_s):
    """Note for the benchmark how long something took, and how long it may take on a quiet machine."""
    test = os.environ.get("PYTEST_CURRENT_TEST", "").removesuffix(" (call)").rpartition("/")[2]
    RECORDED.append((test, took_s, limit_s))


def main():
    failed = pytest.main(["-q", *(sys.argv[1:] or ["tests/faults", "tests/integration/test_cut.py"])])
    print(f"{'seconds':>8} {'limit':>8}")
    for test, took_s, limit_s in RECORDED:
        print(f"{took_s:8.2f} {limit_s:8.2f} {'OVER' if took_s > limit_s else '':4} {test}")
    sys.exit(failed or any(took_s > limit_s for _, took_s, limit_s in RECORDED))
