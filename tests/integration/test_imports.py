"""Processes import only what they use."""

import subprocess
import sys

from rainband import Client
from rainband.supervisor.embedded import EmbeddedCluster

JOB = """
import atexit
import sys

from rainband.sinks import SqlSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

def list_daemon_modules(*_):
    return sorted(name for name in sys.modules.copy() if name.startswith(("rainband.nimbus", "rainband.supervisor")))

atexit.register(lambda: print("loaded:", list_daemon_modules()))
builder = StreamBuilder("job")
builder.source(["key"]).key_by(str).aggregate(None, list_daemon_modules, name="modules").print()
builder.run()
"""


def test_neither_submit_nor_a_worker_of_a_stream_job_loads_the_daemons(tmp_path):
    (project := tmp_path / "project").mkdir()
    (project / "job.py").write_text(JOB)
    with EmbeddedCluster(tmp_path / "cluster") as cluster, Client(cluster.address) as client:
        command = [sys.executable, "-P", "-m", "rainband", "submit", "job.py", "--nimbus", cluster.address]
        assert "loaded: []" in subprocess.check_output(command, cwd=project, text=True)
        running = client.topology("job")
        running.wait_drained(60)
        assert running.state("modules", "key") == {"value": []}


def test_a_job_loads_only_its_own_connectors():
    program = "from rainband.sinks import FileSink; from rainband.sources import FileSpout"
    program += "; import sys; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-P", "-c", program], text=True).split()
    assert "rainband.connectors.files.sink" in loaded
    assert [
        name
        for name in loaded
        if name.startswith(("rainband.connectors.kafka.sink", "rainband.connectors.mysql.source"))
    ] == []
