"""The C twins of `packing.py`, `cells.py` and `hash_tables.py` as libraries, so that tests can call them directly."""

import ctypes
import math
import pickle
import subprocess
import sysconfig
from pathlib import Path
from random import Random
from types import SimpleNamespace

from rainband.messaging.codec import packing
from rainband.state.copying import hash_tables
from rainband.worker.flow import cells

VALUE, NUMBER, REAL, TRUTH = ctypes.py_object, ctypes.c_int64, ctypes.c_double, ctypes.c_bool
PACKING = {
    "has_plain_types": (TRUTH, VALUE),
    "pack_row": (NUMBER, VALUE, NUMBER, VALUE, NUMBER),
    "unpack_rows": (VALUE, VALUE, NUMBER, NUMBER, VALUE),
    "put_number": (NUMBER, VALUE, NUMBER, NUMBER, NUMBER),
    "number_at": (NUMBER, VALUE, NUMBER, NUMBER),
}
CELLS = {
    "make_buffer": (VALUE,),
    "log_row": (TRUTH, VALUE, VALUE, VALUE, REAL, REAL),
    "drop_rows": (TRUTH, VALUE, NUMBER),
    "merge_log": (NUMBER, VALUE),
    "count_cells": (NUMBER, VALUE),
    "read_key": (VALUE, VALUE, NUMBER),
    "read_cell": (VALUE, VALUE, NUMBER, TRUTH),
}
SIGNATURES = {packing: PACKING, cells: CELLS, hash_tables: {"survives_json": (TRUTH, VALUE)}}
CELL_KEYS = (
    "",
    "ann",
    "é",
    "\ud83d",
    "x" * 99,
    b"ann",
    0,
    -0.0,
    1,
    1.0,
    True,
    -1,
    -2,
    None,
    1 << 70,
    (),
    (1, "a"),
    (1.0, "a"),
)
CELL_NUMBERS = (0, 1, -7, 0.1, -0.0, 1e308, math.inf, -math.inf, math.nan, (1 << 53) + 1, True, None, "1")
HUGE_NUMBERS = (1 << 62, (1 << 63) - 1, 1 << 63, -(1 << 63), -(1 << 63) - 1)


def compiled_twins(module, directory, *flags):
    """An object with the functions of the module's header, under the names that they have in the module."""
    header = Path(module.__file__).with_suffix(".h")
    path = Path(directory, f"{header.stem}.so")
    command = ["cc", "-std=gnu23", "-shared", "-fPIC", "-Wall", "-Werror", f"-D{header.stem.upper()}_API="]
    command.append(f"-I{sysconfig.get_path('include')}")
    if sysconfig.get_platform().startswith("macosx"):
        command += ["-undefined", "dynamic_lookup"]
    subprocess.run([*command, *flags, "-x", "c", header, "-o", path], check=True)
    library, functions = ctypes.PyDLL(str(path)), {}
    for name, (returns, *takes) in SIGNATURES[module].items():
        functions[name] = function = library[f"{header.stem}_{name}"]
        function.restype, function.argtypes = returns, takes
    return SimpleNamespace(**functions)


def exercise_cells(twins, seed):
    """Log, drop and merge random rows in a buffer. Returns the results of all calls, and the cells, as text."""
    random, buffer, results = Random(seed), twins.make_buffer(), []
    keys = [*CELL_KEYS, *range(random.choice([0, 30, 3000]))]
    numbers = random.choice([range(9), CELL_NUMBERS, (1, 2, *HUGE_NUMBERS), CELL_NUMBERS + HUGE_NUMBERS])
    for _ in range(random.randint(1, 6)):
        logged = 0
        for _ in range(random.choice([0, 1, 5, 64, 65, 300])):
            key = pickle.loads(pickle.dumps(random.choice(keys)))  # an equal object that the buffer alone keeps alive
            span_start = random.choice([0.0, -0.0, 60.0, -math.inf])
            logged += twins.log_row(buffer, key, random.choice(numbers), random.uniform(-9, 9), span_start)
        twins.drop_rows(buffer, random.choice([0, random.randint(0, logged)]))
        results += [logged, twins.merge_log(buffer) if random.random() < 0.8 else None]
    for position in range(twins.count_cells(buffer)):
        results += [twins.read_key(buffer, position), twins.read_cell(buffer, position, position % 2 == 0)]
    return repr(results)
