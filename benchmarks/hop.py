"""CPU per MB for NumPy arrays that go from one worker to another, beside bare pyzmq with `copy=False`.

Both use TCP on loopback without encryption. The time is that of both processes, with their threads and system calls.
"""

from __future__ import annotations

import multiprocessing
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from statistics import median

import numpy as np
import zmq

from benchmarks.results import Result
from benchmarks.topologies import hop
from benchmarks.topologies.hop import WARM_UP, Meter

TOTAL_BYTES = 1_000_000_000
QUEUED_MAX = 8
CASES = {
    "image": (224 * 224 * 3 * 4, "field"),
    "frame": (1920 * 1080 * 3, "field"),
    "frame-in-dict": (1920 * 1080 * 3, "dict"),
}


def send(port: int, meter: Meter, size: int) -> None:
    array = np.ones(size // 4, np.float32)
    with zmq.Context() as context, context.socket(zmq.PUSH) as socket:
        socket.set_hwm(QUEUED_MAX)
        socket.connect(f"tcp://127.0.0.1:{port}")
        for _ in range(2 * WARM_UP + meter.count):
            socket.send(array, copy=False)
            meter.step()


def on_pyzmq(directory: str, size: int, count: int, form: str) -> None:
    meter = Meter(Path(directory, "receiver"), count)
    with zmq.Context() as context, context.socket(zmq.PULL) as socket:
        socket.set_hwm(QUEUED_MAX)
        arguments = socket.bind_to_random_port("tcp://127.0.0.1"), Meter(Path(directory, "sender"), count), size
        sender = multiprocessing.get_context("spawn").Process(target=send, args=arguments)
        sender.start()
        for _ in range(2 * WARM_UP + count):
            np.frombuffer(socket.recv(copy=False).buffer, np.float32)
            meter.step()
        sender.join()


def on_rainband(directory: str, size: int, count: int, form: str) -> None:
    command = [sys.executable, "-P", "-m", "rainband", "local", "--processes", "hop.py"]
    arguments = [directory, str(size), str(count), form]
    done = subprocess.run([*command, *arguments], cwd=Path(hop.__file__).parent, capture_output=True, text=True)
    if done.returncode:
        raise SystemExit(done.stderr)


def ms_per_mb(run: Callable[[str, int, int, str], None], size: int, form: str) -> float:
    count = TOTAL_BYTES // size
    with tempfile.TemporaryDirectory(prefix="rainband-bench-") as directory:
        run(directory, size, count, form)
        cpu_s = sum(float(Path(directory, side).read_text()) for side in ("sender", "receiver"))
    return cpu_s * 1e9 / (size * count)


def compare(rounds: int) -> Result:
    """The two take turns, and the ratio is the median over the rounds."""
    result: Result = {}
    for name, case in CASES.items():
        pairs = [(ms_per_mb(on_rainband, *case), ms_per_mb(on_pyzmq, *case)) for _ in range(rounds)]
        result[name] = {
            "rainband_ms_per_mb": round(median(ours for ours, _ in pairs), 3),
            "pyzmq_ms_per_mb": round(median(bare for _, bare in pairs), 3),
            "ratio": round(median(ours / bare for ours, bare in pairs), 2),
            "ratios": [round(ours / bare, 2) for ours, bare in pairs],
        }
    return result
