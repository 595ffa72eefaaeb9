"""The page behind a real login proxy, configured as the manual says, with a mock provider. All is on loopback.

It needs Debian's apache2-bin and libapache2-mod-auth-openidc, and oidc-provider-mock, which
`make test-with WHAT=proxy` installs.
"""

import contextlib
import json
import re
import shutil
import socket
import subprocess
from pathlib import Path

import httpx
import pytest
from servers import free_port

from kit.chaos import Arena, wait
from rainband.core.config.settings import Config
from rainband.messaging.keys import cluster_keys
from rainband.messaging.rpc.calls import RpcClient
from rainband.ui.access import Role
from rainband.ui.server import PageServer
from rainband.ui.tokens import TokenFile

APACHE, PROVIDER = shutil.which("apache2", path="/usr/sbin"), shutil.which("oidc-provider-mock")
MODULES = Path("/usr/lib/apache2/modules")
USED = ("mpm_event", "authn_core", "authz_core", "authz_user", "headers", "proxy", "proxy_http", "auth_openidc")
MANUAL = Path(__file__).parents[2] / "docs" / "reference" / "operations" / "security.md"
pytestmark = [
    pytest.mark.skipif(
        not APACHE or not (MODULES / "mod_auth_openidc.so").exists(),
        reason="install apache2-bin and libapache2-mod-auth-openidc",
    ),
    pytest.mark.skipif(not PROVIDER, reason="there is no oidc-provider-mock; see make test-with WHAT=proxy"),
]


@contextlib.contextmanager
def serving(port, *command):
    def listens():
        assert process.poll() is None, f"{command[0]} has ended"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    # Apache signals its whole process group when it stops.
    with subprocess.Popen([str(word) for word in command], start_new_session=True) as process:
        try:
            wait(listens, 60)
            yield f"http://127.0.0.1:{port}"
        finally:
            process.terminate()


def apache_settings(directory, port, provider, page, tokens):
    lines = [
        *[f"LoadModule {name}_module {MODULES}/mod_{name}.so" for name in USED],
        *["ServerName 127.0.0.1", f"Listen 127.0.0.1:{port}", f"PidFile {directory}/pid"],
        *[f"ErrorLog {directory}/apache.log", "User nobody", "Group nogroup"],
        f"OIDCProviderMetadataURL {provider}/.well-known/openid-configuration",
        f"OIDCRedirectURI http://127.0.0.1:{port}/logged-in",
        *["OIDCClientID rainband", "OIDCClientSecret test", "OIDCCryptoPassphrase test"],
        *['OIDCScope "openid email"', "OIDCRemoteUserClaim email", "OIDCSessionType client-cookie"],
    ]
    manual = re.search(r"```apache\n(.*?)```", MANUAL.read_text(), re.DOTALL)[1].replace("http://127.0.0.1:6680", page)
    for role in (Role.READ, Role.OPERATE):
        token = tokens.create(f"sso-{role}", role, user_header="X-Forwarded-User")
        manual = manual.replace(f"{role.upper()}_TOKEN", token)
    path = directory / "apache.conf"
    path.write_text("\n".join([*lines, manual]))
    return path


def test_both_audit_logs_name_the_person_who_has_logged_in(tmp_path):
    config = Config({"ui.port": 0, "ui.tokens.file": str(tmp_path / "tokens.json")})
    with contextlib.ExitStack() as stack:
        arena = stack.enter_context(Arena(tmp_path, supervisors=0))
        control = stack.enter_context(contextlib.closing(RpcClient(arena.address, 30, keys=cluster_keys())))
        page = stack.enter_context(PageServer(control, config, tmp_path))
        port = free_port()
        provider = stack.enter_context(serving(port, PROVIDER, "--port", port))
        port = free_port()
        settings = apache_settings(tmp_path, port, provider, page.address, TokenFile(tmp_path / "tokens.json"))
        front = stack.enter_context(serving(port, APACHE, "-d", tmp_path, "-f", settings, "-DFOREGROUND"))
        kill, claim = f"{front}/api/topologies/shop/kill", {"x-forwarded-user": "the boss"}

        assert httpx.post(kill, json={}, headers=claim, timeout=60, trust_env=False).status_code in (302, 401)
        for name, groups, status in [("anna", ["staff", "operators"], 404), ("ben", ["former-operators"], 403)]:
            with httpx.Client(headers={"accept": "text/html"}, timeout=60, trust_env=False) as browser:
                browser.put(f"{provider}/users/{name}", json={"email": f"{name}@example.com", "groups": groups})
                login = browser.get(f"{front}/api/me").headers["location"]
                me = browser.post(login, data={"sub": name}, follow_redirects=True).json()
                assert me["name"] == f"{name}@example.com"
                assert browser.post(kill, json={}, headers=claim).status_code == status

    def entries(path, *fields):
        return [tuple(json.loads(line)[field] for field in fields) for line in path.read_text().splitlines()]

    assert entries(tmp_path / "audit.log", "caller", "proxy", "answer") == [
        ("anna@example.com", "sso-operate", 404),
        ("ben@example.com", "sso-read", 403),
    ]
    at_nimbus = arena.state("nimbus") / "nimbus" / "audit.log"
    assert entries(at_nimbus, "caller", "order", "name") == [("anna@example.com", "kill", "shop")]
