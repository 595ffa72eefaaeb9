"""Runs the JSON scanner and writer on odd input, under AddressSanitizer and UBSan. Needs GCC.

    .venv/bin/python tools/fuzz_json.py [MINUTES] [SEED]

Both must agree with the Python code, stay inside their buffers, and survive the failure of any allocation.
"""

import importlib
import json
import logging
import os
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from functools import partial
from pathlib import Path
from random import Random

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "tests"))

from kit import arrow_json as kit
from rainband.formats import Fields, JoinedLines
from rainband.formats.arrow_json import scanning, writing
from rainband.formats.json import nested_keys

SANITIZERS = ("-g", "-O1", "-fsanitize=address,undefined", "-fno-sanitize-recover=all")
ALLOCATIONS_MAX = 300


def scan(kind: str, records: list[bytes]) -> scanning.Scanned:
    """Scan the records as messages, each of which has its own memory, and check that lines give the same."""
    scanner = kit.get_decoder(kind).scanner
    lines = JoinedLines(b"\n".join([*records, b""]))
    scan_parts = partial(scanner.scan, allows_other_keys=True, others_max=len(records), spellings={(): kit.SPELLINGS})
    scanned = scan_parts([records])
    assert scan_parts([lines]) == scanned
    assert len(scanned.table) + len(scanned.others) == len(records)
    return scanned


def check_damaged_records(random: Random, kind: str) -> None:
    """Whatever the scanner takes must be JSON, and Python must make the same rows of it."""
    all_members = [kit.respell_keys(random, kit.draw_members(random, kind)) for _ in range(10)]
    originals = [kit.join_members(random, members) for members in all_members]
    records = []
    for record in random.choices(originals, k=1000):
        for _ in range(random.randint(1, 3)):
            splice = record[: random.randrange(len(record) + 1)] + random.choice(originals)[random.randrange(40) :]
            record = random.choice([kit.damage(random, record)] * 4 + [splice])
        records.append(record)
    scanned = scan(kind, records)
    taken = [records[index] for index in sorted(set(range(len(records))).difference(scanned.others))]
    objects = [json.loads(record.decode()) for record in taken]
    for record in records:  # singly, because one broken key leaves a whole batch to Python
        nested_keys.list_all_keys([record])
    assert nested_keys.list_all_keys(taken) >= set().union(*objects)
    # The spellings that it has not been given are not the scanner's concern.
    decoder = kit.get_decoder(kind)
    known_keys = {*decoder.schema.names, *kit.SPELLINGS}
    has_other_spelling = any(Fields(decoder.schema.names).places_in(list(set().union(*objects) - known_keys)))
    if not has_other_spelling and not any(map(decoder.scanner._find_missed_nested_keys, scanned.nested_keys)):
        table, errors = decoder.of_rows(kit.make_block(decoder, taken).decode())
        assert not errors, errors
        assert kit.describe_rows(table) == kit.describe_rows(scanned.table), taken


def check_extremes() -> None:
    many_keys = {f"key {number}": number for number in range(100_000)}
    plain = [{"the_value": "東\n" * 1_000_000}, {**many_keys, "the_value": "last"}, {"k" * 1_000_000: 0, "id": 1}]
    nested = [b'{"id":1,"deep":' + opening * 1_000_000 for opening in (b"[", b'{"a":')]
    scanned = scan("VARCHAR", [*[json.dumps(record).encode() for record in plain], *nested])
    assert scanned.table["the_value"].to_pylist() == [record.get("the_value") for record in plain]
    maps = [dict.fromkeys(map(str, range(size)), "") for size in (2000, 100_000, 0, 2000)]
    scanned = scan("MAP(VARCHAR, VARCHAR)", [json.dumps({"the_value": entries}).encode() for entries in maps])
    assert scanned.others == [1]


def check_wrong_buffers(random: Random) -> None:
    """The writer must not trust the sizes or the contents of its buffers."""
    for _ in range(200):
        values, validity, offsets = [random.randbytes(random.randrange(size)) for size in (70, 2, 3)]
        offsets += b"".join([random.randint(-2, 70).to_bytes(4, "little", signed=True) for _ in range(4)])
        column = writing.Column(random.choice(list(writing.Kind)), b"{", values, validity, offsets)
        writing.write_lines((column._replace(start=random.randint(-1, 3), scale=random.randint(-1, 40)),), 2)


def check_failed_allocations(function, *arguments) -> None:
    """Let each allocation fail in turn, if this Python has the module for that."""
    expected = function(*arguments)
    with suppress(ImportError):
        hooks = importlib.import_module("_testcapi")
        for number in range(ALLOCATIONS_MAX):
            hooks.set_nomemory(number, number + 1)
            try:
                result = function(*arguments)
            except MemoryError:
                result = expected
            finally:
                hooks.remove_mem_hooks()
            assert result == expected


def fuzz(directory: str, minutes: float, seed: int) -> None:
    print(f"seed {seed}", flush=True)
    logging.disable()
    sys.path.insert(0, directory)
    scanning.scan_records = importlib.import_module("scanner").scan_records
    nested_keys.list_keys = importlib.import_module("scanner").list_keys
    writing.write_lines = importlib.import_module("writer").write_lines
    random = Random(seed)
    check_extremes()
    for kind in kit.SPELLERS:
        records = [kit.join_members(random, kit.draw_members(random, kind)) for _ in range(300)]
        parts = (tuple(records), b"{\n" * 20)
        check_failed_allocations(scanning.scan_records, kit.get_decoder(kind).scanner.plan, parts, True, 20)
    check_failed_allocations(nested_keys.list_keys, tuple(records))
    check_failed_allocations(writing.write_lines, (writing.Column(writing.Kind.INTEGER, b"{", bytes(8000)),), 1000)
    deadline = time.monotonic() + 60 * minutes
    rounds = 0
    while time.monotonic() < deadline:
        for kind in kit.SPELLERS:
            check_damaged_records(random, kind)
            check_wrong_buffers(random)
            for _ in range(5):
                kit.check_random_records(random, kind)
                kit.check_random_table(random)
        rounds += 1
        print(f"round {rounds} has passed, after {time.process_time():.0f} s of CPU", flush=True)
    print(f"no fault in {rounds} rounds")


def run_sanitized(arguments: list[str]) -> int:
    """The sanitizer must be loaded first, and it intercepts the C++ exceptions of Arrow and DuckDB."""
    commands = [["cc", f"-print-file-name={name}"] for name in ("libasan.so", "libstdc++.so.6")]
    libraries = [subprocess.check_output(command, text=True).strip() for command in commands]
    with tempfile.TemporaryDirectory() as directory:
        for name in "scanner", "writer":
            kit.compile_extension(name, directory, *SANITIZERS)
        settings = {"LD_PRELOAD": " ".join(libraries), "PYTHONMALLOC": "malloc", "ASAN_OPTIONS": "detect_leaks=0"}
        environment = {**os.environ, **settings, "SANITIZED_EXTENSIONS": directory}
        return subprocess.run([sys.executable, __file__, *arguments], env=environment, check=False).returncode


if __name__ == "__main__":
    if "SANITIZED_EXTENSIONS" not in os.environ:
        sys.exit(run_sanitized(sys.argv[1:]))
    fuzz(
        os.environ["SANITIZED_EXTENSIONS"],
        minutes=float(sys.argv[1]) if sys.argv[1:] else 5,
        seed=int(sys.argv[2]) if sys.argv[2:] else int(time.time()),
    )
