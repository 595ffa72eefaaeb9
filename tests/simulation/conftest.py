import logging

import pytest


@pytest.fixture(autouse=True)
def silence_logs(caplog):
    """Simulated faults log a great deal. The level is restored afterwards, for tests that read the log."""
    caplog.set_level(logging.CRITICAL + 1, logger="rainband")
