"""Which signals stop a command that runs in the foreground."""

import signal

import pytest

from rainband.cli.signals import stopped_by_signals


@pytest.mark.parametrize(
    ("number", "inherited", "stops"),
    [
        (signal.SIGHUP, signal.SIG_IGN, False),
        (signal.SIGHUP, signal.SIG_DFL, True),
        (signal.SIGINT, signal.SIG_IGN, True),
    ],
)
def test_only_an_ignored_hangup_stays_ignored(number, inherited, stops):
    before = signal.signal(number, inherited)
    try:
        with stopped_by_signals():
            assert (signal.getsignal(number) != inherited) is stops
    finally:
        signal.signal(number, before)
