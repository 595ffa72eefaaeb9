"""The first and the last code that a real worker runs."""

import json
import subprocess
import sys

from rainband.supervisor.embedded import EmbeddedCluster

FILES = {
    "apps.py": "READY = False",
    "set_up.py": "import apps; apps.READY = True",
    "bolts.py": """
import threading, apps
from rainband import Bolt
assert apps.READY, "the apps are not loaded yet"

class Buffer(Bolt):
    def execute(self, tup):
        pass

    def cleanup(self):
        threading.Event().wait()
""",
    "job.py": """
import set_up
from bolts import Buffer
from rainband import TopologyBuilder
from rainband.sources import IterableSpout
builder = TopologyBuilder("shop-1")
builder.set_spout("orders", IterableSpout([1], outputs=["n"]))
builder.set_bolt("buffer", Buffer()).global_grouping("orders")
topology = builder.create_topology()
""",
}
SETTING = "supervisor.worker.shutdown.sleep.secs"


def test_set_up_runs_first_and_a_cut_off_cleanup_is_reported(tmp_path):
    (project := tmp_path / "project").mkdir()
    for name, text in FILES.items():
        (project / name).write_text(text)
    with EmbeddedCluster(tmp_path / "cluster") as cluster:

        def rainband(*words, succeeds=True):
            argv = [sys.executable, "-P", "-m", "rainband", *words, "--nimbus", cluster.address]
            done = subprocess.run(argv, cwd=project, capture_output=True, text=True)
            assert (done.returncode == 0) is succeeds, done.stderr
            return done.stdout + done.stderr

        submit, set_up = ["submit", "job.py", "--replace"], ["-c", "topology.worker.imports=set_up"]
        assert "workers will not import" not in rainband(*submit, *set_up)
        assert "\nworkers will not import set_up;" in rainband(*submit, "--dry-run", succeeds=False)
        assert "list its module in topology.worker.imports" in rainband(*submit, succeeds=False)
        said = rainband(*submit, *set_up)
        assert said.count(SETTING) == said.count("warning: buffer: cleanup was cut off") == 1
        assert SETTING in rainband("errors", "shop-1", "buffer")
        for command in "rollback", "kill":
            warnings = json.loads(rainband(command, "shop-1", "--json"))["warnings"]
            assert sum(SETTING in text for text in warnings) == 1
