"""A running topology in the kernel of a notebook."""

import pytest

from kit.needs import missing

START = """
from rainband import LocalCluster
from rainband.sources import PushSource
from rainband.streams import StreamBuilder

words, builder = PushSource(), StreamBuilder("shouting")
builder.source(words).map(str.upper)
cluster = LocalCluster()
running = cluster.submit(builder.create_topology())
running
"""


HANGING_JOB = """
import threading

from rainband import Bolt, TopologyBuilder
from rainband.cli.local import exit_deadline
from rainband.sources import IterableSpout

exit_deadline.GRACE_S = 0.2
answered, closed = threading.Event(), threading.Event()


class Ask(Bolt):
    def execute(self, row):
        print("asking", flush=True)
        answered.wait()

    def cleanup(self):
        closed.set()


builder = TopologyBuilder("answers")
builder.set_spout("questions", IterableSpout(["why"], outputs=["question"]))
builder.set_bolt("ask", Ask()).shuffle_grouping("questions")
"""


@pytest.fixture
def kernel(tmp_path, monkeypatch):
    try:
        from jupyter_client.manager import start_new_kernel
    except ImportError:
        missing("there is no ipykernel")
    for name in ("IPYTHONDIR", "JUPYTER_DATA_DIR", "JUPYTER_RUNTIME_DIR"):
        monkeypatch.setenv(name, str(tmp_path))
    monkeypatch.setenv("JUPYTER_PLATFORM_DIRS", "1")
    manager, client = start_new_kernel(kernel_name="python3", cwd=str(tmp_path))
    yield client
    client.stop_channels()
    manager.shutdown_kernel(now=True)


def pages(kernel, kind):
    """The display id and the HTML of each message of a kind."""
    while True:
        message = kernel.get_iopub_msg(timeout=60)
        assert message["msg_type"] != "error", "\n".join(message["content"]["traceback"])
        if message["msg_type"] == kind:
            yield message["content"]["transient"]["display_id"], message["content"]["data"]["text/html"]


def test_the_display_follows_the_job_after_its_cell_has_ended(kernel):
    kernel.execute(START)
    display, page = next(pages(kernel, "display_data"))
    assert "<svg" in page
    assert "out per s" in page
    for updated, page in pages(kernel, "update_display_data"):
        assert updated == display
        if "&lt;B&gt;RAIN" in page:
            break
        kernel.execute("words.put('<b>rain')")
    kernel.execute("cluster.close()")
    assert any("Not current" in page for _, page in pages(kernel, "update_display_data"))


def run_cell(kernel, code, presses_stop=False):
    """Return the cell's reply and its printed text. The stop button is pressed when the job has begun to hang."""
    printed = []

    def read_output(message):
        printed.append(message["content"].get("text", ""))
        if presses_stop and "asking" in printed[-1]:
            kernel.parent.interrupt_kernel()

    reply = kernel.execute_interactive(code, output_hook=read_output, stop_on_error=False, timeout=60)
    return reply["content"], "".join(printed)


@pytest.mark.parametrize(("call", "exit_code"), [("run()", "130"), ("run(timeout_s=3)", "6")])
def test_a_hung_cell_ends_and_the_kernel_lives(kernel, call, exit_code):
    reply, printed = run_cell(kernel, f"{HANGING_JOB}builder.{call}", presses_stop=call == "run()")
    assert (reply["ename"], reply["evalue"]) == ("SystemExit", exit_code)
    assert "continues in the background" in printed

    reply, printed = run_cell(kernel, "print(closed.is_set()); answered.set(); print(closed.wait(50))")
    assert printed.split()[:2] == ["False", "True"]

    reply, printed = run_cell(kernel, "builder.run()")
    assert reply["status"] == "ok"
    assert "drained" in printed
