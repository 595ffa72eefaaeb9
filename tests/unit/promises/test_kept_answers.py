"""Answers that an earlier release kept on disk are not asked for again."""

import sys

import pytest

from kit.releases import sample_fixture

recovery = sample_fixture("recovery.zip")


@pytest.mark.skipif(sys.version_info[:2] != (3, 11), reason="an answer belongs to the bytecode of the sample's Python")
def test_only_a_new_question_is_asked(recovery, monkeypatch):
    import recovery_job as job

    monkeypatch.setenv("ORACLE", "today")
    found = job.answers([*job.QUESTIONS, "wind"])
    assert found == ["rain, asked of the release", "snow, asked of the release", "wind, asked of today"]
