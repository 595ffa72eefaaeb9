"""Exactly once holds at the fast pace, and all workers agree with Nimbus on where their chains of files begin."""

from __future__ import annotations

import os
from itertools import cycle
from multiprocessing import Pool
from unittest.mock import patch

import pytest

from rainband.nimbus.checkpointing.coordinator import CheckpointCoordinator
from rainband.runtime.checkpoints.file_chain import Mirror
from rainband.worker.checkpointing import pace, protocol
from simulation.dense import run_mirrored, run_on_disk, run_paced
from simulation.faults import draw_faults
from simulation.options import draw, with_state
from simulation.world import run


def run_without_announcements(seed: int) -> str:
    with patch.object(protocol, "ENDS_CHAIN", b""):
        return run_paced(seed).violation


def run_with_forgetful_mirrors(seed: int) -> str:
    noting = Mirror.noting
    with patch.object(Mirror, "noting", lambda mirror, changes: changes if mirror.names else noting(mirror, changes)):
        return run_mirrored(seed).violation


def run_cluster(seed: int) -> tuple[str, int]:
    """The violation, and how many parts have reached Nimbus without a heartbeat."""
    options = with_state(draw(seed), times=2)
    with patch.object(
        CheckpointCoordinator, "handle_part", autospec=True, side_effect=CheckpointCoordinator.handle_part
    ) as handle_part:
        return run(options, draw_faults(options), False).violation, handle_part.call_count


def test_checkpoints_and_restores_are_consistent() -> None:
    with Pool(os.cpu_count()) as pool:
        outcomes = pool.map(run_paced, range(1, 11), 1) + pool.starmap(run_on_disk, [(1, True), (2, True)], 1)
    assert [outcome for outcome in outcomes if outcome.violation] == []
    assert sum(outcome.checkpoints for outcome in outcomes) > 300
    assert sum(outcome.restores for outcome in outcomes) > 10


def test_chains_that_take_turns_are_consistent_and_one_that_misses_changes_is_found() -> None:
    with Pool(os.cpu_count()) as pool:
        assert [outcome for outcome in pool.map(run_mirrored, range(1, 7), 1) if outcome.violation] == []
        assert any("C1" in violation for violation in pool.map(run_with_forgetful_mirrors, range(1, 4), 1))


def test_a_worker_that_misses_the_end_of_a_chain_is_found() -> None:
    with Pool(os.cpu_count()) as pool:
        assert any("C6" in violation for violation in pool.map(run_without_announcements, range(1, 5), 1))


@pytest.mark.parametrize("seed", range(1, 161, 4) if os.environ.get("RAINBAND_LONG") else (1, 5, 73))
def test_slow_intervals_that_come_and_go_break_no_law(seed, monkeypatch):
    pauses_s = cycle([1.5, *[0.0] * 10])
    monkeypatch.setattr(pace, "pause_after_save", lambda took_s: next(pauses_s))
    violation, _ = run_cluster(seed)
    assert not violation


def test_a_whole_cluster_with_faults_breaks_no_law() -> None:
    with Pool(os.cpu_count()) as pool:
        violations, parts = zip(*pool.map(run_cluster, (1, 5, 9, 13), 1), strict=True)
    assert not any(violations)
    assert sum(parts) > 100
    assert sum(parts[1::2]) > 20  # these have a shared folder


def test_a_fast_confirmation_ahead_of_its_manifest_is_found() -> None:
    handle_part = CheckpointCoordinator.handle_part

    def confirm_at_once(coordinator, request, now, wall):
        with patch.object(coordinator.manifests, "is_pending", return_value=False):
            return handle_part(coordinator, request, now, wall)

    with patch.object(CheckpointCoordinator, "handle_part", confirm_at_once):
        assert any("C8" in run_cluster(seed)[0] for seed in (5, 13))
