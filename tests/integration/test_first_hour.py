"""A new user follows the README, the quickstart and the tutorial on one cluster. `kit/pages.py` says how."""

import re

import pytest

from kit.pages import FIRST_HOUR, PROGRESS, VARYING, Reader

ALARM = re.compile(r"warning|error:|degraded|(is|:) failing|duplicates|Traceback")
ADVICE = re.compile(r"rainband [a-z]| --[a-z]")
# These only point to the next command, or depend on the pages that the reader has followed before.
POINTER = re.compile(r"(^|; )next: |can still be undone; see: ")


def list_hidden_lines(printed, shown):
    lines = VARYING.sub("#", PROGRESS.sub("", printed)).splitlines()
    return [line for line in lines if line not in VARYING.sub("#", shown).splitlines()]


@pytest.mark.timeout(600)
@pytest.mark.usefixtures("without_pandas")
def test_the_pages_work_in_order_with_no_alarm_and_no_hidden_advice(tmp_path):
    reader = Reader(tmp_path)
    reader.follow(*[page.read_text() for page in FIRST_HOUR])

    assert reader.transcript[-1][0] == "rainband kill sales"
    for command, printed, shown in reader.transcript:
        assert not ALARM.search(PROGRESS.sub("", printed)), f"$ {command}\n{printed}"
        hidden = list_hidden_lines(printed, shown)
        assert [line for line in hidden if ADVICE.search(line) and not POINTER.search(line)] == [], command
