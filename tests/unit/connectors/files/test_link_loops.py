"""Links that loop are skipped, and all other links are followed as `glob` does."""

import glob

import pytest

from rainband.connectors.files.source.folders import walk_visible
from rainband.connectors.files.source.listing import LocalFiles


@pytest.fixture
def logs(tmp_path):
    for path in "logs/a.log", "logs/in/b.log", "logs/.hidden/c.log", "elsewhere/d.log", "outside.log":
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text("line\n")
    (tmp_path / "logs/linked").symlink_to("../elsewhere")
    (tmp_path / "logs/dangling.log").symlink_to("nothing")
    return tmp_path / "logs"


@pytest.mark.parametrize("pattern", ["./**", "./**/"])
def test_without_a_loop_the_walk_equals_that_of_glob(logs, pattern):
    walked = walk_visible(str(logs), with_files=pattern == "./**")
    assert sorted(walked) == sorted(glob.glob(pattern, root_dir=logs, recursive=True))


@pytest.mark.parametrize("followed", [False, True])
@pytest.mark.parametrize(
    ("pattern", "paths"),
    [
        ("*.log", ["a.log"]),
        ("self.log", []),
        (".", ["a.log", "in/b.log"]),
        ("**/*.log", ["a.log", "in/b.log", "linked/d.log"]),
        ("**", ["a.log", "in/b.log", "linked/d.log"]),
    ],
)
def test_links_that_loop_are_skipped(logs, pattern, paths, followed):
    loops = {"self.log": "self.log", "here": ".", "again": ".", "up": "..", "in/back": "..", "linked/back": "../logs"}
    for link, target in loops.items():
        (logs / link).symlink_to(target)
    files = LocalFiles([pattern], str(logs))
    assert ([entry.path for entry in files.matching(followed)], files.skipped) == (paths, {})
