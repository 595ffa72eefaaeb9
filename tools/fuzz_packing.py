"""Runs `packing.h`, `cells.h` and the JSON scan on odd input, under AddressSanitizer and UBSan. Needs GCC.

    .venv/bin/python tools/fuzz_packing.py [INPUTS] [SEED]

Whatever the C decoder accepts, the Python one must read in the same way, and both must write it in the same way.
The sums and the answers of the scan must be equal in C and in Python.
"""

import os
import subprocess
import sys
import tempfile
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from random import Random
from uuid import UUID

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "tests"))

from kit.json_values import make_value
from kit.twins import compiled_twins, exercise_cells
from rainband.messaging.codec import packing
from rainband.state.copying import hash_tables
from rainband.worker.flow import cells

SCALARS = (None, True, 0, -33, 300, -(1 << 63), 1 << 40, 0.5, "", "word", "é" * 20, "x" * 300, b"\x00", b"y" * 256)
MOMENTS = (date(2024, 2, 29), datetime.max, datetime(2026, 3, 1, 12, 5, 59, 70_000, UTC))
DECIMALS = tuple(map(Decimal, ("1", "1.50", "-1E+300", "sNaN12", "1" * 16, "9" * 300)))
VALUES = (*SCALARS, *MOMENTS, *DECIMALS, UUID(int=0), UUID(int=(1 << 128) - 2))
SANITIZERS = ("-g", "-O1", "-fsanitize=address,undefined", "-fno-sanitize-recover=all")


def random_value(random: Random, depth: int) -> object:
    if depth == 0 or random.random() < 0.6:
        return random.choice(VALUES)
    count = random.choice((0, 1, 2, 17))
    parts = [random_value(random, depth - 1 if count < 3 else 0) for _ in range(count)]
    return parts if random.random() < 0.5 else {f"k{number}": part for number, part in enumerate(parts)}


def damaged(data: bytes, random: Random) -> bytes:
    for _ in range(random.randint(1, 3)):
        at = random.randrange(len(data) + 1)
        put = random.choice((random.randbytes(1), bytes([random.randint(0xC0, 0xDF)]), b"\x91" * 9, data[at : at + 5]))
        data = data[:at] if random.random() < 0.1 else data[:at] + put + data[at + random.randint(0, 2) :]
    return data


def fuzz_rows(inputs: int, seed: int) -> None:
    random, accepted = Random(seed), 0
    recent: list[object] = [None] * packing.RECENT_TEXTS
    with tempfile.TemporaryDirectory() as directory:
        twins = compiled_twins(packing, directory, *SANITIZERS)
    for number in range(inputs):
        if number % 50 == 0:
            width, count = random.randint(0, 3), random.randint(1, 2)
            rows = [tuple(random_value(random, 3) for _ in range(width)) for _ in range(count)]
            whole = b"".join(packing.encode(packing.with_extensions(row)) for row in rows)
        data = damaged(whole, random)
        found = twins.unpack_rows(data, count, width, recent)
        if found is not None:
            accepted += 1
            assert repr(found) == repr(packing.unpack_rows(data, count, width, recent)), data
            ours, theirs = bytearray(), bytearray()
            bytes_max = random.choice((random.randrange(64), packing.ROW_BYTES_MAX))
            end = twins.pack_row(ours, 0, found[0], bytes_max)
            assert end == packing.pack_row(theirs, 0, found[0], bytes_max), data
            assert twins.has_plain_types(found[0]), data
            assert end < 0 or ours[:end] == theirs, data
    print(f"{inputs:,} inputs, {accepted:,} of them accepted, no fault")


def fuzz_cells(buffers: int, seed: int) -> None:
    with tempfile.TemporaryDirectory() as directory:
        twins = compiled_twins(cells, directory, *SANITIZERS)
    for number in range(buffers):
        name = f"{seed} {number}"
        assert exercise_cells(twins, name) == exercise_cells(cells, name), name
    print(f"{buffers:,} buffers of cells, no fault")


def fuzz_json_scan(inputs: int, seed: int) -> None:
    random = Random(seed)
    accepted = 0
    with tempfile.TemporaryDirectory() as directory:
        twins = compiled_twins(hash_tables, directory, *SANITIZERS)
    for _ in range(inputs):
        value = make_value(random, odd_share=random.choice((0.01, 0.3)))
        answer = twins.survives_json(value)
        assert answer == hash_tables.survives_json(value), value
        accepted += answer
    print(f"{inputs:,} values for JSON, {accepted:,} of them accepted, no fault")


if __name__ == "__main__":
    if "ASAN_OPTIONS" not in os.environ:  # the sanitizer must be loaded first, and must see each allocation
        library = subprocess.check_output(["cc", "-print-file-name=libasan.so"], text=True).strip()
        added = {"LD_PRELOAD": library, "ASAN_OPTIONS": "detect_leaks=0", "PYTHONMALLOC": "malloc"}
        os.execve(sys.executable, [sys.executable, *sys.argv], os.environ | added)
    inputs = int(sys.argv[1]) if sys.argv[1:] else 1_000_000
    seed = int(sys.argv[2]) if sys.argv[2:] else 1
    fuzz_rows(inputs, seed)
    fuzz_cells(inputs // 200, seed)
    fuzz_json_scan(inputs // 2, seed)
