"""Who may ask what, by the headers alone."""

from __future__ import annotations

import base64

import pytest

from rainband.errors import NotAllowed, UsageError
from rainband.ui.access import LOCAL, Caller, Role, TokenWanted, check_role, check_site, identify, is_local

READER = Caller("board", Role.READ)


def find(token: str) -> Caller | None:
    return READER if token == "right" else None


@pytest.mark.parametrize("host", ["127.0.0.1:6680", "localhost", "[::1]:6680", "127.0.0.2:1"])
def test_names_of_this_machine_are_local(host: str) -> None:
    assert is_local({"host": host})


@pytest.mark.parametrize("host", ["", "evil.example", "127.0.0.1.evil.example:6680", "10.0.0.1:6680", "localhost.x"])
def test_a_name_that_an_attacker_lets_lead_here_is_not_local(host: str) -> None:
    assert not is_local({"host": host})


def test_who_comes_through_a_proxy_is_not_taken_for_somebody_on_this_machine() -> None:
    assert not is_local({"host": "127.0.0.1:6680", "x-forwarded-for": "10.0.0.9"})


def test_a_token_comes_from_programs_and_browsers() -> None:
    basic = base64.b64encode(b"anybody:right").decode()
    assert identify({"authorization": "Bearer right"}, find) == READER
    assert identify({"authorization": f"Basic {basic}"}, find) == READER


@pytest.mark.parametrize("header", ["", "Bearer", "Bearer wrong", "Basic right", "Basic cmlnaHQ=", "Digest right"])
def test_without_the_right_token_nothing_is_answered(header: str) -> None:
    with pytest.raises(TokenWanted):
        identify({"host": "localhost", "authorization": header}, find)


@pytest.mark.parametrize(
    "headers",
    [
        {"sec-fetch-site": "cross-site"},
        {"sec-fetch-site": "same-site"},
        {"origin": "http://evil.example"},
        {"origin": "null"},
        {"origin": "http://127.0.0.1:8000", "sec-fetch-site": "same-origin"},
    ],
)
def test_what_another_site_asks_for_is_refused(headers: dict[str, str]) -> None:
    with pytest.raises(NotAllowed, match="another site"):
        check_site({"host": "127.0.0.1:6680", **headers})


def test_the_page_itself_and_programs_may_ask() -> None:
    check_site({"host": "127.0.0.1:6680"})
    check_site({"host": "127.0.0.1:6680", "origin": "http://127.0.0.1:6680", "sec-fetch-site": "same-origin"})


def test_only_those_who_operate_change_something_and_only_with_json() -> None:
    check_role(READER, Role.READ, {})
    check_role(LOCAL, Role.OPERATE, {"content-type": "application/json; charset=utf-8"})
    with pytest.raises(NotAllowed, match="'board' is read-only"):
        check_role(READER, Role.OPERATE, {"content-type": "application/json"})
    with pytest.raises(UsageError, match="must contain JSON"):
        check_role(LOCAL, Role.OPERATE, {"content-type": "text/plain"})


def test_only_the_role_deploy_includes_all_others() -> None:
    as_json = {"content-type": "application/json"}
    for caller in (LOCAL, READER):
        with pytest.raises(NotAllowed, match="deploy role"):
            check_role(caller, Role.DEPLOY, as_json)
    for role in Role:
        check_role(Caller("editor", Role.DEPLOY), role, as_json)
