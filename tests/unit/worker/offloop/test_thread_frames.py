"""Reading another thread's frames must not crash, even if a garbage collection lets that thread run on."""

import subprocess
import sys

import pytest

RACE = """
import gc, sys, threading, time
from rainband.testing.watchdog import frames_of
from rainband.worker.reporting.stacks import python_stacks

main = threading.get_ident()

def release_the_gil(phase, info):
    if threading.get_ident() != main:
        time.sleep(0.0001)

def descend(depth):
    return [descend(depth - 1)] if depth else None

def look():
    for _ in range(100):
        assert frames_of(main)[0].f_code.co_name == "<module>"
        assert "MainThread" in python_stacks()

gc.freeze()
gc.set_threshold(20)
gc.callbacks.append(release_the_gil)
sys.setswitchinterval(0.0002)
reader = threading.Thread(target=look)
reader.start()
while reader.is_alive():
    descend(30)
    descend(300)
"""


@pytest.mark.slow
def test_a_collection_during_a_look_does_not_crash_the_process():
    process = subprocess.run([sys.executable, "-P", "-c", RACE], capture_output=True, text=True, check=False)
    assert (process.returncode, process.stderr) == (0, "")
