"""The pages of the guide that start a cluster work as printed. `kit/pages.py` says how they are run."""

import pytest

from kit.pages import DOCS, FIRST_HOUR, GUIDE, Reader, needs_a_cluster, needs_a_server

PAGES = [page for page in GUIDE if needs_a_cluster(page) and not needs_a_server(page) and page not in FIRST_HOUR]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.relative_to(DOCS).as_posix())
@pytest.mark.usefixtures("without_pandas")
def test_a_page_prints_what_it_shows(page, tmp_path):
    Reader(tmp_path).follow(page.read_text())
