"""Real workers run the submitted copy of a named package, and keep their state however the job is submitted."""

import os
import sys

from kit.chaos import wait
from kit.pages import Reader

JOB = """import enum, os, pathlib
import till
from rainband import Client, State, StatefulBolt, TopologyBuilder
from rainband.cli.recall import recall
from rainband.sources import ScheduleSpout

class Stage(enum.Enum):
    OPEN = 1

class Show(StatefulBolt):
    first = State(None)

    def execute(self, tup):
        self.first = self.first or {{Stage.OPEN: till.FEE}}
        pathlib.Path({seen!r}).write_text(f"{{self.first[Stage.OPEN]}} {{till.FEE}} {{os.getenv('TILL_KEY')}}")

builder = TopologyBuilder("fees", {{"topology.workers": 1}})
builder.set_spout("rows", ScheduleSpout(every_s=0.2))
builder.set_bolt("show", Show()).global_grouping("rows")
topology = builder.create_topology()
if __name__ == "__main__":
    with Client(recall().nimbus) as client:
        client.submit(topology, config={{"topology.packages": ["till"]}})
"""
SUBMIT = "rainband submit jobs/fees.py --replace --if-changed"


def test_deploys_and_rollbacks_include_named_packages(tmp_path):
    reader = Reader(tmp_path)
    seen = tmp_path / "seen"
    seen.touch()
    for name, text in {"jobs/fees.py": JOB.format(seen=str(seen)), "src/till.py": "FEE = 1"}.items():
        (reader.folder / name).parent.mkdir()
        (reader.folder / name).write_text(text)
    paths = [str(reader.folder / "src"), reader.environment.get("PYTHONPATH")]
    reader.environment |= {"PYTHONPATH": os.pathsep.join(filter(None, paths)), "TILL_KEY": "hunter2"}
    with reader.terminals:
        reader.type_in("rainband up --supervisors 1", "")
        warnings = reader.run(f"{sys.executable} jobs/fees.py").stderr
        assert "will not have: TILL_KEY. " in warnings
        assert "hunter2" not in warnings
        wait(lambda: seen.read_text() == "1 1 None")
        assert '"topology.packages": ["till"]' in reader.run(f"{SUBMIT} --dry-run").stderr
        for fee in 20, 300:
            (reader.folder / "src/till.py").write_text(f"FEE = {fee}")
            assert "uploaded the package till" in reader.run(f"{SUBMIT} -c topology.packages=till").stdout
            wait(lambda fee=fee: seen.read_text() == f"1 {fee} None")
        reader.run("rainband rollback fees")
        wait(lambda: seen.read_text() == "1 20 None")
