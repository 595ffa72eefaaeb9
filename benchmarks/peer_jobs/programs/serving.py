"""The main loop of each engine's program. It imports the engine once, and forks for each run, so starts add no noise.

It first prints the names of its jobs. For each line of input, which has a job, a folder and the seconds between two
checkpoints, it prints the process id of the run, and then whether that has failed and its CPU seconds.
"""

import gc
import json
import os
import sys
import traceback
from collections.abc import Callable, Iterable
from pathlib import Path


def serve(
    jobs: Iterable[str], run: Callable[[str, float], None], after_run: Callable[[Path], None] | None = None
) -> None:
    print(json.dumps(list(jobs)), flush=True)
    for line in sys.stdin:
        job, folder, interval_s = json.loads(line)
        gc.freeze()  # or the run would search the imports for garbage
        if (pid := os.fork()) == 0:
            os._exit(run_in(folder, lambda: run(job, interval_s)))  # noqa: B023 - it is called at once
        print(pid, flush=True)
        _, status, usage = os.wait4(pid, 0)
        if after_run is not None:
            after_run(Path(folder))
        print(json.dumps([os.waitstatus_to_exitcode(status) > 0, usage.ru_utime + usage.ru_stime]), flush=True)


def run_in(folder: str, run: Callable[[], None]) -> int:
    """Run a job in this folder, with its output in the file `log`. Returns the exit code."""
    os.chdir(folder)
    log = os.open("log", os.O_WRONLY | os.O_CREAT)
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(log, 1)
    os.dup2(log, 2)
    try:
        run()
    except BaseException:
        traceback.print_exc()
        return 1
    return 0
