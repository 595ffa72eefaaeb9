"""Checks the seeds from FIRST up to STOP against DuckDB, and prints a line for each."""

import argparse
import gc
import logging
import sys
import tempfile
import time
import traceback
from contextlib import nullcontext
from pathlib import Path

from kit.random_sql.cases import make_case
from kit.random_sql.playing import check, check_upgrade, start_earlier_release
from rainband.sql import QueryRefused


def judge(case, earlier_release):
    with tempfile.TemporaryDirectory() as folder:
        try:
            if earlier_release and check_upgrade(case, Path(folder), earlier_release):
                return "right after an upgrade"
            check(case, Path(folder))
        except QueryRefused as error:
            return f"refused: {error.message}"
        except Exception:
            traceback.print_exc()
            return "failed"
    return "right"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("first", type=int)
    parser.add_argument("stop", type=int)
    parser.add_argument("--earlier", metavar="FOLDER", help="has a release of rainband that begins every third case")
    arguments = parser.parse_args()
    logging.disable(logging.CRITICAL)
    gc.freeze()  # each case collects garbage, and would search all modules
    prefix = ["env", f"PYTHONPATH={arguments.earlier}"]
    verdicts = []
    with start_earlier_release(prefix) if arguments.earlier else nullcontext() as earlier_release:
        for seed in range(arguments.first, arguments.stop):
            began_s = time.process_time()
            verdicts.append(judge(make_case(seed), earlier_release if seed % 3 == 0 else None))
            print(f"seed {seed}, {time.process_time() - began_s:.1f} s: {verdicts[-1]}", flush=True)
    return 1 if "failed" in verdicts else 0


if __name__ == "__main__":
    sys.exit(main())
