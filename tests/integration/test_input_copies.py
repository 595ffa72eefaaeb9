"""Modified inputs on two real workers, with kills."""

import os
import signal

from kit.modified_inputs import SITUATIONS, Job, dead_letter, gross, read_results
from rainband import LocalCluster


def test_all_situations_survive_a_kill(tmp_path):
    def kill_once(cents):
        if not (tmp_path / "killed").exists():
            (tmp_path / "killed").touch()
            os.kill(os.getpid(), signal.SIGKILL)
        return cents

    def crash(job):
        return job.orders().map(gross, max_retries=3).map(kill_once)

    expected = {build.__name__: cents for build, cents in SITUATIONS.items()} | {"crash": [119]}
    topology = Job(tmp_path, *SITUATIONS, crash, dead_letter).builder.create_topology()
    with LocalCluster(processes=True, supervisors=1) as cluster:
        running = cluster.submit(topology, config={"topology.workers": 2})
        assert len(running.wait_drained(120).workers) == 2
        assert read_results(tmp_path) == expected
        assert [letter.values["value"]["cents"] for letter in running.dead_letters().letters] == [100]
