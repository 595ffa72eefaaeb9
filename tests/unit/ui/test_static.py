"""The files of the page: small, complete, and from nowhere else."""

from __future__ import annotations

import re

from rainband.ui.app import STATIC

FILES = sorted(STATIC.rglob("*.*"))


def test_the_page_is_at_most_250_kilobytes() -> None:
    assert sum(file.stat().st_size for file in FILES) <= 250_000


def test_every_module_is_fetched_at_once_and_not_one_after_the_other() -> None:
    preloaded = re.findall(r'modulepreload" href="([\w./]+)"', (STATIC / "index.html").read_text())
    modules = [file for file in FILES if file.suffix == ".js" and file.name != "app.js"]
    assert sorted(STATIC / path for path in preloaded) == modules


def test_nothing_is_fetched_from_another_host() -> None:
    foreign = [file.name for file in FILES if re.search(r"(?:https?:)?//(?!www\.w3\.org/)\w+\.", file.read_text())]
    assert foreign == []
