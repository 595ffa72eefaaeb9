"""Answers that an earlier release kept on disk are not asked for again, unless it ran on another Python."""

import subprocess
import sys

import pytest

from kit.releases import JOBS, sample_fixture

recovery = sample_fixture("recovery.zip")


@pytest.mark.slow
def test_only_a_new_question_is_asked(previous_release, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(JOBS)
    monkeypatch.setenv("PYTHONPATH", str(JOBS))
    import recovery_job as job

    monkeypatch.setenv("ORACLE", "the release")
    program = "import recovery_job as job; job.answers(job.QUESTIONS)"
    subprocess.run([*previous_release.prefix, sys.executable, "-c", program], check=True)
    monkeypatch.setenv("ORACLE", "today")
    found = job.answers([*job.QUESTIONS, "wind"])
    assert found == ["rain, asked of the release", "snow, asked of the release", "wind, asked of today"]


def test_answers_from_another_python_are_asked_for_once_more(recovery, monkeypatch):
    """The samples come from Python 3.11, whose bytecode cannot show that the function is unchanged."""
    import recovery_job as job

    for oracle in ("today", "tomorrow"):
        monkeypatch.setenv("ORACLE", oracle)
        assert job.answers(job.QUESTIONS) == ["rain, asked of today", "snow, asked of today"]
