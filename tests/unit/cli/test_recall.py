"""Commands find the cluster that `rainband up` runs, and none that has ended."""

from __future__ import annotations

from pathlib import Path

import pytest

from rainband.cli.options import seeds_of
from rainband.cli.recall import Here, recall, remembered
from rainband.core.config.settings import Config

FIRST, SECOND = Here("127.0.0.1:7000", "/first"), Here("127.0.0.1:7001", "/second")


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("HOME", str(tmp_path))
    return tmp_path


def test_the_newest_cluster_is_found_while_it_runs() -> None:
    assert recall() is None
    with remembered(FIRST):
        assert recall() == FIRST
        with remembered(SECOND):
            assert recall() == SECOND
        assert recall() == FIRST
    assert recall() is None


def test_the_end_of_an_older_cluster_does_not_hide_the_newer() -> None:
    older, newer = remembered(FIRST), remembered(SECOND)
    older.__enter__()
    newer.__enter__()
    older.__exit__(None, None, None)
    assert recall() == SECOND
    newer.__exit__(None, None, None)


def test_what_a_killed_cluster_left_is_not_believed(home: Path) -> None:
    with remembered(FIRST):
        [file] = (home / ".rainband/up").iterdir()
        copy = file.with_name("copy.json")
        copy.write_bytes(file.read_bytes())
        assert recall() == FIRST
    assert recall() is None
    assert not copy.exists()


def test_settings_go_before_what_is_remembered() -> None:
    with remembered(FIRST):
        assert seeds_of(Config()) == (FIRST.nimbus,)
        assert seeds_of(Config({"nimbus.seeds": ["10.0.0.1:6627"]})) == ("10.0.0.1:6627",)
    assert seeds_of(Config()) == ("127.0.0.1:6627",)


def test_a_home_that_cannot_be_written_is_no_error(home: Path) -> None:
    (home / ".rainband").write_text("a file")
    with remembered(FIRST) as known:
        assert not known
