"""A project behaves with the stand-ins as it does with the real streamparse."""

from pathlib import Path

import pytest

from kit.storm import fetched
from rainband import LocalCluster, load_streamparse
from rainband.storm.streamparse import project

TOUR = Path(__file__).parent / "project" / "topologies" / "tour.py"
REAL = "import sys, pkgutil; pkgutil.resolve_name(sys.argv[1])().run()"


def notes_of(folder, mode, workers=1):
    notes = folder / "notes"
    notes.touch()
    options = {"notes": str(notes), "streamparse.mode": mode, "topology.workers": workers}
    with LocalCluster(processes=workers > 1) as cluster:
        running = cluster.submit(load_streamparse(TOUR, options=options))
        running.wait_until(lambda _: notes.read_text().count("'done'") == 6, 120)
        running.wait_until(lambda _: any("a bad row" in error.error for error in running.errors()), 60)
    # The replay of row 1 may reach a process that is just exiting, and fail once more.
    return {line for line in notes.read_text().splitlines() if "'done', 1," not in line}


@pytest.fixture(scope="module")
def reference(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(project, "RUN_CLASS", (str(fetched().streamparse_python()), "-Wignore", "-Bc", REAL))
        notes = notes_of(tmp_path_factory.mktemp("real"), "process")
    assert {"rows ('done', 5, 3)", "crashes ([1, 2], False)", "rows ('hello', 'tour', True)"} <= notes
    return notes


@pytest.mark.parametrize(("mode", "workers"), [("thread", 1), ("inline", 1), ("process", 1), ("thread", 2)])
def test_the_stand_ins_do_what_streamparse_does(reference, tmp_path, mode, workers):
    assert notes_of(tmp_path, mode, workers) == reference
