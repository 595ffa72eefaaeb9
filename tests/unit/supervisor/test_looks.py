"""What a supervisor asks of the system each second, for as long as it lives."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable

import psutil
import pytest

from rainband.supervisor import processes
from rainband.supervisor.processes import LINUX, identify, take_sample


@pytest.mark.skipif(not LINUX, reason="elsewhere psutil looks")
def test_looks_at_a_process_intern_no_strings(monkeypatch: pytest.MonkeyPatch) -> None:
    pid = os.getpid()
    identity = identify(pid)
    assert identity is not None
    interned: list[str] = []
    intern: Callable[[str], str] = sys.intern

    def note(text: str) -> str:
        interned.append(text)
        return intern(text)

    monkeypatch.setattr(sys, "intern", note)
    assert identify(pid) == identity
    assert take_sample(identity, 1) is not None
    assert interned == []


def test_setting_the_clock_of_a_mac_does_not_change_an_identity(monkeypatch):
    monkeypatch.setattr(processes, "LINUX", False)
    identity, create_time = identify(os.getpid()), psutil.Process.create_time
    monkeypatch.setattr(psutil.Process, "create_time", lambda process: create_time(process) + 2)
    assert identity is not None
    assert identify(os.getpid()) == identity
