"""No token in a URL gets into a topology's requirements, while user names and variables do."""

import pytest

from rainband.errors import UsageError
from rainband.supervisor.code.index_logins import refuse_tokens


@pytest.fixture(autouse=True)
def stored_passwords(tmp_path, monkeypatch):
    (tmp_path / "netrc").write_text("machine index.example login ada password hunter2")
    (tmp_path / "keyring").write_text('#!/bin/sh\n[ "$2 $3" = "index.example:8443 grace" ] && echo hunter2')
    (tmp_path / "keyring").chmod(0o755)
    monkeypatch.setenv("NETRC", str(tmp_path / "netrc"))
    monkeypatch.setenv("PATH", str(tmp_path))


@pytest.mark.parametrize(
    "line",
    [
        "--index-url https://s3cr3t@index.example/simple",
        "--extra-index-url=http://s3cr3t:@index.example/simple",
        "-f https://index.example/wheels?token=s3cr3t",
        "lib @ git+https://s3cr3t@index.example/team/lib@v1",
    ],
)
def test_a_token_is_refused_and_not_repeated(line):
    with pytest.raises(UsageError, match=r"token in the URL of index\.example") as raised:
        refuse_tokens([line])
    assert "s3cr3t" not in str(raised.value)


@pytest.mark.parametrize(
    "line",
    [
        "--index-url https://${TOKEN}@index.example/simple",
        "--index-url https://bob:${PASSWORD}@index.example/simple",
        "--index-url https://ada@index.example/simple",
        "--index-url https://grace@index.example:8443/simple",
        "--index-url https://oauth2accesstoken@index.example/simple",
        "-f https://index.example/wheels?token=${TOKEN}",
        "lib @ git+ssh://git@index.example/team/lib@v1",
        "lib @ git+https://index.example/team/lib@v1",
    ],
)
def test_a_user_name_or_a_variable_is_accepted(line):
    assert refuse_tokens([line]) is None
