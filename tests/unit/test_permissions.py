"""Secrets, keys and credentials as Kubernetes mounts them."""

import pytest

from kit.volumes import mount
from rainband.errors import NotAllowed
from rainband.messaging.keys import Keys, cluster_keys
from rainband.nimbus.store.opening import read_credentials
from rainband.topology.secrets import Secrets


@pytest.mark.parametrize("mode", [0o400, 0o440, 0o640])
def test_mounted_secrets_are_read(tmp_path, mode):
    keys = Keys.generate()
    mount(tmp_path, {"token": b"old", "auth": b"user:word", "cluster.key": b"secret " + keys.secret}, mode)
    secrets = Secrets.here(tmp_path)
    assert secrets.find("token") == "old"
    assert read_credentials(tmp_path / "auth") == "user:word"
    assert cluster_keys(str(tmp_path)).public == keys.public
    mount(tmp_path, {"token": b"new"}, mode)
    assert secrets.find("token") == "new"


@pytest.mark.parametrize("mode", [0o644, 0o460])
def test_the_layout_alone_does_not_excuse_an_open_file(tmp_path, mode):
    with pytest.raises(NotAllowed, match="accessible to other users"):
        Secrets.here(mount(tmp_path, {"token": b"x"}, mode)).find("token")


def test_a_single_mounted_file_may_be_read_by_our_group(tmp_path):
    (tmp_path / "token").write_text("x")
    (tmp_path / "token").chmod(0o440)
    assert Secrets.here(tmp_path).find("token") == "x"


@pytest.mark.parametrize("secret", [b"", b"short", b"a" * 45, b"~" * 40])
def test_a_bad_secret_half_is_no_key(tmp_path, secret):
    with pytest.raises(NotAllowed, match="not a key file"):
        cluster_keys(str(mount(tmp_path, {"cluster.key": b"secret " + secret})))
