"""The file of tokens."""

from __future__ import annotations

from pathlib import Path

import pytest

from rainband.cli.main import run
from rainband.core.clock import VirtualClock
from rainband.errors import NotAllowed, Refused, UsageError
from rainband.ui.access import Caller, Person, Role, TokenWanted, identify
from rainband.ui.tokens import TokenFile


def test_a_token_opens_until_it_is_revoked_and_is_not_in_the_file(tmp_path: Path) -> None:
    tokens = TokenFile(tmp_path / "new" / "tokens.json")
    assert tokens.find("") is None
    token = tokens.create("board", Role.READ)
    tokens.create("me", Role.OPERATE)
    assert tokens.find(token) == Caller("board", Role.READ)
    assert token not in tokens.path.read_text()
    assert tokens.path.stat().st_mode & 0o777 == 0o600
    tokens.revoke("board")
    assert tokens.find(token) is None
    assert [stored.name for stored in tokens.read()] == ["me"]


def test_names_are_used_once_and_must_be_there(tmp_path: Path) -> None:
    tokens = TokenFile(tmp_path / "tokens.json")
    tokens.create("me", Role.READ)
    with pytest.raises(UsageError, match="token 'me' already exists"):
        tokens.create("me", Role.READ)
    with pytest.raises(UsageError, match="no token 'you'"):
        tokens.revoke("you")


def test_a_damaged_file_opens_nothing(tmp_path: Path) -> None:
    path = tmp_path / "tokens.json"
    path.write_text("[{}]")
    with pytest.raises(Refused, match="is not a token file"):
        TokenFile(path).find("x")


def test_a_token_expires(tmp_path: Path) -> None:
    clock = VirtualClock()
    tokens = TokenFile(tmp_path / "tokens.json", clock)
    token = tokens.create("anna", Role.READ, valid_s=60)
    assert tokens.find(token) == Caller("anna", Role.READ)
    clock.advance(60)
    with pytest.raises(TokenWanted, match="'anna' expired at"):
        tokens.find(token)


@pytest.mark.parametrize("host", ["127.0.0.1", "board.example"])
def test_only_the_token_of_a_proxy_names_a_person(tmp_path: Path, host: str) -> None:
    tokens = TokenFile(tmp_path / "tokens.json")
    plain, proxy = tokens.create("board", Role.DEPLOY), tokens.create("sso", Role.READ, user_header="X-User")

    def caller(token: str, user: str) -> Caller:
        headers = {"host": host, "authorization": f"Bearer {token}", "x-user": user.encode().decode("latin-1")}
        return identify(headers, tokens.find)

    assert caller(plain, "Zoë") == Caller("board", Role.DEPLOY)
    assert caller(proxy, "Zoë") == Person("Zoë", Role.READ, "sso")
    with pytest.raises(NotAllowed, match="names no user in X-User"):
        caller(proxy, "")
    with pytest.raises(UsageError, match="not a valid header name"):
        tokens.create("other", Role.READ, user_header="X-User: anna")


def test_a_new_token_comes_with_a_link_if_a_browser_can_use_it(tmp_path, capsys):
    create = ["token", "create", "-c", f"ui.tokens.file={tmp_path}/tokens.json", "-c", "ui.port=7000"]
    assert run(create) == 0
    token, notes = capsys.readouterr()
    assert f"open http://127.0.0.1:7000/#token={token.strip()}\n" in notes
    assert "read-only" in notes
    assert run([*create, "--role", "query"]) == 0
    assert "#token" not in capsys.readouterr().err
