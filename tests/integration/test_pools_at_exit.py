"""An exit waits only a moment for a thread pool, and names the work that it drops."""

from collections import Counter

import pytest

from kit.pages import Reader
from rainband.runtime.host.thread_pools import describe_dropped

JOB = """
import atexit, threading
from concurrent.futures import ThreadPoolExecutor

from rainband.streams import StreamBuilder

def send(number):
    threading.Event().wait()

def upload():
    with ThreadPoolExecutor(1) as pool:
        print("uploaded", pool.submit(sum, [20, 22]).result(), flush=True)

def notify(count):
    atexit.register(upload)
    pool = ThreadPoolExecutor(1, "mailer")
    for number in range(count):
        pool.submit(send, number)

builder = StreamBuilder("notify")
builder.source([4]).map(notify)
builder.run()
"""


@pytest.mark.parametrize("options", ["", "--processes"])
def test_dropped_calls_are_named_after_the_exit_functions(options, tmp_path):
    reader = Reader(tmp_path)
    (reader.folder / "job.py").write_text(JOB)
    done = reader.run(f"exec 2>&1; rainband local job.py {options}")
    assert done.returncode == 0, done.stdout
    assert "uploaded 42" in done.stdout
    assert "3 calls of send, 1 call still running in mailer" in done.stdout


@pytest.mark.parametrize("threads", [["mailer_0"], ["asyncio_0"], ["asyncio_0", "mailer_0"]])
def test_the_advice_fits_the_pool(threads):
    text = describe_dropped(threads, Counter())
    assert ("shutdown()" in text) == ("mailer_0" in threads)
    assert ("to_thread()" in text) == ("asyncio_0" in threads)
