"""Slow is not dead, and time in which nobody looked does not count."""

from __future__ import annotations

import pytest

from rainband.supervisor.slots.worker_liveness import PATIENCE, WAIT_ADVICE, ProcessSample, WorkerLiveness

TIMEOUT_S = 30.0


def looks(samples: list[tuple[float, ProcessSample]]) -> str:
    """The first verdict other than '' over the looks."""
    pulse = WorkerLiveness(TIMEOUT_S, 0.0)
    for now, sample in samples:
        verdict = pulse.check(sample, now)
        if verdict:
            return f"{now:g}: {verdict}"
    return ""


def test_a_worker_that_passes_is_alive() -> None:
    assert looks([(float(s), ProcessSample(s, 0.0, False)) for s in range(1000)]) == ""


def test_a_worker_that_computes_for_an_hour_is_alive() -> None:
    assert looks([(float(s), ProcessSample(1, float(s), False)) for s in range(3600)]) == ""


def test_a_stopped_worker_is_given_up_after_the_timeout() -> None:
    samples = [(float(s), ProcessSample(min(s, 100), min(s, 100) / 10, s > 100)) for s in range(200)]
    assert looks(samples) == "130: stopped by a signal for 30 s"


def test_a_stop_shorter_than_the_timeout_is_forgiven() -> None:
    assert looks([(float(s), ProcessSample(s if s % 25 == 0 else 0, 0.0, s % 25 != 0)) for s in range(500)]) == ""


def test_a_worker_that_only_waits_is_given_up_late() -> None:
    verdict = looks([(float(s), ProcessSample(1, 0.5, False)) for s in range(400)])
    assert verdict.startswith(f"{TIMEOUT_S * PATIENCE:g}: neither progress nor CPU use")
    assert "blocking = True" in verdict


def test_time_in_which_nobody_looked_does_not_count() -> None:
    stopped = [(float(s), ProcessSample(1, 1.0, True)) for s in range(10)]
    later = [(1000.0 + s, ProcessSample(1, 1.0, True)) for s in range(10)]
    assert looks(stopped + later) == ""


def test_a_standstill_is_told_once_each_time() -> None:
    pulse = WorkerLiveness(TIMEOUT_S, 0.0)
    told = []
    for second in range(200):
        passes = 1 if second < 100 else 2
        pulse.check(ProcessSample(passes, float(second) if second < 100 else 100.0, False), float(second))
        told.append(pulse.standstill(float(second)))
    assert [(at, text) for at, text in enumerate(told) if text] == [
        (30, "in one call for 30 s (computing), which blocks its whole worker"),
        (130, f"in one call for 30 s (waiting), which blocks its whole worker. {WAIT_ADVICE}"),
    ]


def test_a_stopped_worker_stands_in_no_call() -> None:
    pulse = WorkerLiveness(TIMEOUT_S, 0.0)
    for second in range(100):
        pulse.check(ProcessSample(1, 1.0, True), float(second))
        assert pulse.standstill(float(second)) == ""


def find_restart(work_s, in_loop=False, stacks=""):
    """Return the second at which a call is given up, if some thread works for `work_s` every five seconds."""
    liveness = WorkerLiveness(TIMEOUT_S, 0.0)
    for second in range(1000):
        cpu_s = second // 5 * work_s
        loop_ticks = round(cpu_s * 100) if in_loop else 0
        if liveness.check(ProcessSample(1, cpu_s, False, loop_ticks), float(second)):
            return second
        if liveness.standstill(float(second)):
            liveness.note_stacks(stacks)
    return None


def test_a_background_thread_that_polls_does_not_keep_a_waiting_call_alive():
    assert find_restart(0.02) == TIMEOUT_S * PATIENCE


def test_a_call_that_polls_is_alive():
    assert find_restart(0.02, in_loop=True) is None


def test_a_call_whose_thread_computes_is_alive():
    assert find_restart(0.06) is None


def dump_stacks(*waits):
    """Return faulthandler's text for threads that are in these (file, function), the main thread last."""
    frame = 'Thread 0x1 (most recent call first):\n  File "/lib/python3.11/{}", line 1 in {}\n'
    return "\n".join(frame.format(*wait) + '  File "job.py", line 9 in execute\n' for wait in waits)


@pytest.mark.parametrize(
    "wait",
    [("concurrent/futures/_base.py", "result"), ("concurrent/futures/_base.py", "wait"), ("threading.py", "join")],
)
def test_a_call_that_waits_for_its_polling_thread_is_alive(wait):
    assert find_restart(0.02, stacks=dump_stacks(("job.py", "poll"), wait)) is None
    assert find_restart(0.0, stacks=dump_stacks(("socket.py", "readinto"), wait)) == TIMEOUT_S * PATIENCE


@pytest.mark.parametrize("wait", [("socket.py", "readinto"), ("threading.py", "wait"), ("queue.py", "get")])
def test_only_the_stack_of_the_loop_shows_a_wait_for_a_thread(wait):
    assert find_restart(0.02, stacks=dump_stacks(("threading.py", "join"), wait)) == TIMEOUT_S * PATIENCE
