"""Each page of the guide is short, begins with code, and prints what it shows. `kit/pages.py` says how it is run."""

import re

import pytest

from kit.pages import CONNECTORS, DOCS, GUIDE, Reader, blocks_of, needs_a_cluster, needs_a_server

CONNECTOR_WORDS_MAX = 2_500  # for each page
WORDS_BEFORE_CODE_MAX = 80
WITHOUT_A_TASK = {"index.md", "guarantees.md", "start/concepts.md", "connectors/overview.md", "operate/production.md"}


def name_of(page):
    return page.relative_to(DOCS).as_posix()


@pytest.mark.parametrize("page", CONNECTORS, ids=name_of)
def test_a_connector_page_is_short(page):
    assert len(page.read_text().split()) <= CONNECTOR_WORDS_MAX


@pytest.mark.parametrize("page", CONNECTORS, ids=name_of)
def test_a_connector_page_has_an_example_then_options_then_failures(page):
    text = page.read_text()
    headings = re.findall(r"^## (.*)", text, re.MULTILINE)
    assert (headings[0], headings[-1]) == ("Options", "Failures")
    assert "\n```python" in text.partition("\n## Options")[0]
    assert "**Guarantee" in text.partition("\n## Failures")[2]


@pytest.mark.parametrize("page", [page for page in GUIDE if name_of(page) not in WITHOUT_A_TASK], ids=name_of)
def test_a_page_reaches_code_soon(page):
    introduction, fence, _ = page.read_text().partition("\n```")
    assert fence
    assert len(introduction.split()) <= WORDS_BEFORE_CODE_MAX


ALONE = [page for page in GUIDE if blocks_of(page.read_text()) and not (needs_a_cluster(page) or needs_a_server(page))]


@pytest.mark.slow
@pytest.mark.parametrize("page", ALONE, ids=name_of)
@pytest.mark.usefixtures("without_pandas")
def test_a_page_prints_what_it_shows(page, tmp_path):
    Reader(tmp_path).follow(page.read_text())
