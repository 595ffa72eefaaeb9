"""Ordinary Python habits give the same result in every way to run a job, and its failures are reported in each.

Each way runs one job with all habits, once. The guide's table in docs/guide/testing.md lists what differs.
"""

import json
import re

import pytest

from kit.pages import Reader

SCRIPT = "python job.py"
LOCAL = "rainband local job.py"
WORKER = "rainband local job.py --processes"
REAL_TIME = "python start.py LocalCluster"
VIRTUAL = "python start.py run_topology"
EVERYWHERE = (SCRIPT, LOCAL, WORKER, REAL_TIME, VIRTUAL)
ON_MAIN_THREAD = (SCRIPT, LOCAL, WORKER, VIRTUAL)
IN_REAL_TIME = (SCRIPT, LOCAL, WORKER, REAL_TIME)

# A line that runs on import, an expression in `execute`, its result, and where that holds.
HABITS = {
    "sqlite": ("db = sqlite3.connect(':memory:')", "db.execute('SELECT 42').fetchone()[0]", "42", ON_MAIN_THREAD),
    "own event loop": ("loop = asyncio.new_event_loop()", "loop.run_until_complete(answer())", "42", EVERYWHERE),
    "get_event_loop": ("asyncio.set_event_loop(loop)", "asyncio.get_event_loop() is loop", "True", ON_MAIN_THREAD),
    "asyncio.run": ("", "asyncio.run(answer())", "42", EVERYWHERE),
    "alarm": ("", "sleep_until_alarm()", "TimeoutError", ON_MAIN_THREAD),
    "thread-local": ("mine = threading.local(); mine.user = 'ann'", "mine.user", "ann", ON_MAIN_THREAD),
    "context variable": ("tenant = ContextVar('tenant'); tenant.set('a')", "tenant.get()", "a", EVERYWHERE),
    "decimal context": ("decimal.getcontext().prec = 4", "decimal.Decimal(1) / 3", "0.3333", EVERYWHERE),
    "numpy.seterr": ("numpy.seterr(divide='raise')", "numpy.ones(1) / 0", "FloatingPointError", EVERYWHERE),
    "numpy printing": ("numpy.set_printoptions(precision=2)", "numpy.ones(1) / 3", "[0.33]", EVERYWHERE),
    "sys.argv on import": ("words = sys.argv[1:]", "words", "[]", EVERYWHERE),
    "sys.argv in a callback": ("", "sys.argv[1:]", "[]", EVERYWHERE),
    "input": ("", "input()", "EOFError", EVERYWHERE),
    "relative path": ("", "Path('rates.txt').read_text()", "1.1", EVERYWHERE),
    "beside __file__": ("", "Path(__file__).with_name('rates.txt').read_text()", "1.1", EVERYWHERE),
    "logging": ("logging.basicConfig(filename=OUT / 'log', level=20, force=True)", "is_logged()", "True", EVERYWHERE),
    "warnings filter": ("warnings.filterwarnings('error', 'old')", "warnings.warn('old')", "UserWarning", EVERYWHERE),
    "random.seed": ("random.seed(7)", "random.randrange(1000)", "331", EVERYWHERE),
    "numpy.random.seed": ("numpy.random.seed(7)", "numpy.random.randint(1000)", "175", EVERYWHERE),
    "os.environ": ("os.environ['REGION'] = 'eu'", "subprocess.getoutput('echo $REGION')", "eu", EVERYWHERE),
    "deep recursion": ("sys.setrecursionlimit(20000)", "depth(10000)", "10000", EVERYWHERE),
    "pool with fork": ("", "square_in_pool('fork')", "4", EVERYWHERE),
    "pool with spawn": ("", "square_in_pool('spawn')", "4", EVERYWHERE),
    "pickle": ("", "type(pickle.loads(pickle.dumps(Habits()))) is Habits", "True", EVERYWHERE),
}
# The pattern of a line that reports it, and where that is printed.
FAILURES = {
    "exit": (r"exits: SystemExit: exit has failed", EVERYWHERE),
    "thread from prepare": (r"threads: ConnectionResetError: warm-up has failed\. It ended the thread", IN_REAL_TIME),
    "timer with a method": (r"threads: ConnectionResetError: method has failed", IN_REAL_TIME),
    "thread without an owner": (r":\d+: ConnectionResetError: function has failed", (SCRIPT, LOCAL, WORKER)),
    "task from prepare": (r"tasks: ConnectionResetError: refresh has failed\. It ended an asyncio", IN_REAL_TIME),
    "forgotten task": (r"tasks: ConnectionResetError: upload has failed", IN_REAL_TIME),
}
JOB = """
import asyncio, atexit, decimal, json, logging, multiprocessing, os, pickle, random, signal, sqlite3, subprocess, sys
import threading, time, warnings
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from pathlib import Path

import numpy

from rainband import Bolt, TopologyBuilder
from rainband.sources import IterableSpout
from rainband.worker.offloop.background import AWAIT_S

OUT = Path({out!r})
{on_import}

async def answer():
    return 42

def square(number):
    return number * number

def depth(number):
    return number and 1 + depth(number - 1)

def square_in_pool(method):
    with multiprocessing.get_context(method).Pool(1) as pool:
        return pool.apply(square, [2])

def is_logged():
    logging.info("hello")
    return "hello" in (OUT / "log").read_text()

def expire(number, frame):
    raise TimeoutError

def sleep_until_alarm():
    signal.signal(signal.SIGALRM, expire)
    signal.setitimer(signal.ITIMER_REAL, 0.01)
    time.sleep(60)

def fail(name):
    raise ConnectionResetError(name + " has failed")

async def fail_later(name):
    fail(name)

async def refresh():  # with its own line, because workers merge the errors of one line
    raise ConnectionResetError("refresh has failed")

def run(thread):
    thread.start()
    thread.join()

def finish(name):
    time.sleep(0.05)
    (OUT / name).touch()

class Habits(Bolt):
    def execute(self, tup):
        results = dict()
        for name, habit in [{habits}]:
            try:
                results[name] = str(habit())
            except Exception as error:
                results[name] = type(error).__name__
        (OUT / "results").write_text(json.dumps(results))

    def cleanup(self):
        atexit.register(finish, "atexit")
        pool = ThreadPoolExecutor(1)
        for name in ("running", "queued"):
            pool.submit(finish, name)

class Unrepeated(IterableSpout):
    max_retries = 0

class Exits(Bolt):
    def execute(self, tup):
        sys.exit("exit has failed")

class Threads(Bolt):
    def prepare(self, context):
        run(threading.Thread(target=fail, args=["warm-up"]))

    def execute(self, tup):
        run(threading.Timer(0, self.refresh))
        run(threading.Thread(target=fail, args=["function"]))

    def refresh(self):
        fail("method")

class Tasks(Bolt):
    async def prepare(self, context):
        self.task = asyncio.create_task(refresh())

    async def execute(self, tup):
        asyncio.create_task(fail_later("upload"))
        await asyncio.sleep(AWAIT_S + 0.01)  # until then, a callback may still await the task from `prepare`

builder = TopologyBuilder("habits", config={{"topology.message.timeout.secs": 600}})
builder.set_spout("one", Unrepeated([1], outputs=["number"]))
for bolt in (Habits(), Exits(), Threads(), Tasks()):
    builder.set_bolt(type(bolt).__name__.lower(), bolt).shuffle_grouping("one")
if __name__ == "__main__":
    builder.run()
"""
START = """
import sys

if __name__ == "__main__":
    from rainband import LocalCluster, run_topology

    way = sys.argv.pop()
    from job import builder

    if way == "run_topology":
        errors = run_topology(builder.create_topology(), raise_errors=False, timeout_s=200).errors()
    else:
        with LocalCluster() as cluster:
            running = cluster.submit(builder.create_topology())
            running.wait_drained(200)
            errors = running.errors()
    for error in errors:
        print(f"{error.component}: {error.error}")
"""


@pytest.mark.parametrize("command", EVERYWHERE)
def test_habits_failures_and_endings_are_the_same(command, tmp_path):
    reader, out = Reader(tmp_path), tmp_path / "out"
    out.mkdir()
    job = JOB.format(
        out=str(out),
        on_import="\n".join(line for line, *_ in HABITS.values()),
        habits=", ".join(f"({name!r}, lambda: {expression})" for name, (_, expression, *_) in HABITS.items()),
    )
    for name, text in {"job.py": job, "start.py": START, "rates.txt": "1.1"}.items():
        (reader.folder / name).write_text(text)
    printed = reader.run(f"exec 2>&1; {command}").stdout
    assert (out / "results").exists(), printed

    results = json.loads((out / "results").read_text())
    expected = {name: result for name, (_, _, result, where) in HABITS.items() if command in where}
    assert {name: results[name] for name in expected} == expected
    reported = {name for name, (pattern, _) in FAILURES.items() if re.search(pattern, printed)}
    assert reported == {name for name, (_, where) in FAILURES.items() if command in where}, printed
    assert {"atexit", "running", "queued"} <= {file.name for file in out.iterdir()}, printed
