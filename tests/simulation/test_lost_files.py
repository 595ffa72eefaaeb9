"""State files vanish from listings amid kills and failed writes. They stay readable, so the usual laws apply."""

import os
from concurrent.futures import Future

import pytest

from rainband.runtime.checkpoints.file_chain import FileChain
from rainband.runtime.checkpoints.storage import Listing
from rainband.worker.checkpointing import file_watch
from simulation.dense import run_dense, run_mirrored, run_on_disk
from simulation.stateful import SimStateFiles

SEEDS = range(1, 41 if os.environ.get("RAINBAND_LONG") else 3)


@pytest.mark.parametrize("run", [run_dense, run_mirrored, run_on_disk])
def test_only_lost_files_are_replaced_and_no_later_part_names_them(monkeypatch, run):
    lost, noticed, wrong, steps = set(), set(), set(), FileChain.steps

    def list_slowly(files):
        def finish():
            lost.update(name for name in files.files if files.rng.random() < 0.02)
            listing.set_result(Listing(frozenset(files.files.keys() - lost)))

        listing = Future()
        files.later(files.rng.choice((0, 1, 3)), finish)
        return listing

    def begin(chain, *arguments, begin=FileChain.begin):
        chain.known_lost = set(chain.damaged)
        noticed.update(chain.damaged)
        wrong.update(chain.damaged - lost)
        return begin(chain, *arguments)

    def checked_steps(chain, snapshot):
        yield from steps(chain, snapshot)
        wrong.update(chain.known_lost & {*chain.files, *chain._mirror_files})

    monkeypatch.setattr(file_watch, "LISTING_S", 1.0)
    monkeypatch.setattr(SimStateFiles, "list_files", list_slowly)
    monkeypatch.setattr(FileChain, "begin", begin)
    monkeypatch.setattr(FileChain, "steps", checked_steps)
    for seed in SEEDS:
        lost.clear()
        assert (run(seed).violation, wrong) == ("", set()), seed
    assert noticed
