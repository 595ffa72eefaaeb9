"""Passwords in URLs are masked, and nothing else is."""

import pytest

from rainband.errors import UsageError, describe_error
from rainband.errors.passwords import without_passwords


@pytest.mark.parametrize("password", ["Sesame", "a@b:c", "x/y#z?", "1234", "à'la", "p%40ss"])
@pytest.mark.parametrize("text", ["at 'mysql://me@corp:{}@db:3306/shop': no", "redis://:{}@[::1]:6379 of a@b.org"])
def test_a_password_is_masked(text, password):
    given, masked = text.format(password), text.format("***")
    assert str(UsageError(given)) == masked
    assert describe_error(OSError(given)) == f"OSError: {masked}"


def test_a_password_in_the_query_is_masked():
    assert without_passwords("postgresql://db/shop?password=Sesame&x=1") == "postgresql://db/shop?password=***&x=1"


@pytest.mark.parametrize("text", ["http://host:8080/users/@ann", "ssh://git@host:22/a", '{"a":"http://h:1","b":"c@d"}'])
def test_other_urls_stay(text):
    assert without_passwords(text) == text
