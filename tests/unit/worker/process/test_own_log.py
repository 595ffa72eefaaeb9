"""What a user's `logging.basicConfig` does in a worker."""

import io
import logging

import pytest

from rainband.core.logs.lines import USER_ERRORS
from rainband.worker.process.own_log import OwnLog


@pytest.mark.parametrize("force", [False, True])
def test_an_ignored_basic_config_is_logged_once(monkeypatch, capsys, force):
    root = logging.getLogger()
    level = root.level
    stream = io.StringIO()
    with monkeypatch.context() as patch:
        patch.setattr(logging, "basicConfig", logging.basicConfig)
        patch.setattr(root, "handlers", [])
        patch.setattr(logging.getLogger(USER_ERRORS), "filters", [])
        OwnLog(log=None, as_json=False, origin=None)
        logging.basicConfig(stream=stream, force=force)
        logging.basicConfig(stream=stream)
        root.warning("refund")
        root.setLevel(level)
    assert capsys.readouterr().err.count("force=True") == (0 if force else 1)
    assert ("refund" in stream.getvalue()) == force
