"""A URL that asks for TLS never logs in without it, for the clients that only this suite installs."""

import pytest

from kit.plain_servers import NOT_IN_CI, check_nothing_is_sent_in_the_clear


@pytest.mark.parametrize("name", NOT_IN_CI)
def test_nothing_is_sent_in_the_clear(name):
    check_nothing_is_sent_in_the_clear(name)
