"""The progress bar of a local run."""

from types import SimpleNamespace

import pytest

from rainband.cli.local.progress import with_bar


@pytest.mark.parametrize(
    ("lag", "pending", "drained", "shown"),
    [(1000, 0, False, " 50%"), (0, 900, False, " 10%"), (0, 0, False, " 99%"), (0, 0, True, "100%")],
)
def test_the_bar_is_not_full_while_rows_wait(lag, pending, drained, shown):
    statistics = SimpleNamespace(emitted=900, untracked=100, lag=lag, pending=pending, drained=drained)
    assert f"] {shown}" in with_bar(statistics, "")
