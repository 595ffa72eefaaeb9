"""Logs say more for a limited time."""

from __future__ import annotations

import logging

import pytest

from rainband.records.placement import LogLevelOverride
from rainband.records.questions import SetLogLevel
from rainband.worker.process.log_levels import LogLevels


def test_a_logger_gets_its_own_level_back() -> None:
    logger, levels = logging.getLogger("shop.parse"), LogLevels()
    logger.setLevel("ERROR")
    assert levels.set(SetLogLevel("a", "DEBUG", 60.0, "shop.parse"), 100.0).level == "DEBUG"
    assert levels.set(SetLogLevel("b", "INFO", 60.0, "shop.parse"), 130.0).level == "INFO"
    levels.enforce(189.0)
    assert logger.level == logging.INFO
    levels.enforce(190.0)
    assert logger.level == logging.ERROR
    levels.set(SetLogLevel("c", "DEBUG", 60.0, "shop.parse"), 200.0)
    assert levels.set(SetLogLevel("d", "DEBUG", 0.0, "shop.parse"), 201.0).level == "ERROR"


@pytest.mark.parametrize("in_code", [logging.WARNING, logging.DEBUG])
def test_a_new_process_gets_the_level_for_the_rest_of_its_time(in_code):
    logger, levels = logging.getLogger(f"shop.restarted{in_code}"), LogLevels()
    overrides = {logger.name: LogLevelOverride("a", "DEBUG", until=1030.0)}
    levels.follow(overrides, now=0.0, wall=1000.0)
    logger.setLevel(in_code)  # as user code does when it is imported
    levels.enforce(29.0)
    assert logger.level == logging.DEBUG
    levels.enforce(30.0)
    assert logger.level == in_code


def test_the_clock_of_nimbus_does_not_shorten_an_order_that_came_directly():
    levels = LogLevels()
    levels.set(SetLogLevel("a", "DEBUG", 60.0, "shop.skewed"), 0.0)
    levels.follow({"shop.skewed": LogLevelOverride("a", "DEBUG", until=1060.0)}, now=1.0, wall=5000.0)
    assert logging.getLogger("shop.skewed").level == logging.DEBUG
