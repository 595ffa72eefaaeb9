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
