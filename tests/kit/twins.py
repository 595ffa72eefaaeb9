"""The C twins of rainband/messaging/packing.py as a library of their own, so that tests can call them directly."""

import ctypes
import subprocess
import sysconfig
from pathlib import Path
from types import SimpleNamespace

from rainband.messaging import packing

VALUE, NUMBER, TRUTH = ctypes.py_object, ctypes.c_int64, ctypes.c_bool
SIGNATURES = {
    "has_plain_types": (TRUTH, VALUE),
    "pack_row": (NUMBER, VALUE, NUMBER, VALUE, NUMBER, TRUTH),
    "unpack_rows": (VALUE, VALUE, NUMBER, NUMBER, VALUE),
    "put_number": (NUMBER, VALUE, NUMBER, NUMBER, NUMBER),
    "number_at": (NUMBER, VALUE, NUMBER, NUMBER),
}


def compiled_twins(directory, *flags):
    """An object with the functions of packing.h, under the names that they have in packing.py."""
    header, path = Path(packing.__file__).with_suffix(".h"), Path(directory, "packing.so")
    command = ["cc", "-shared", "-fPIC", "-Wall", "-Werror", "-DPACKING_API=", f"-I{sysconfig.get_path('include')}"]
    if sysconfig.get_platform().startswith("macosx"):
        command += ["-undefined", "dynamic_lookup"]
    subprocess.run([*command, *flags, "-x", "c", header, "-o", path], check=True)
    library, functions = ctypes.PyDLL(str(path)), {}
    for name, (returns, *takes) in SIGNATURES.items():
        functions[name] = function = library[f"packing_{name}"]
        function.restype, function.argtypes = returns, takes
    return SimpleNamespace(**functions)
