"""State, code and savepoints in a bucket, when the file with its credentials is replaced."""

import os
from contextlib import closing
from hashlib import sha256

import fsspec
import pytest
from servers.minio import USER, Minio

from kit.needs import started
from rainband.errors import StoreError
from rainband.nimbus.store.remote_bundles import RemoteBundles
from rainband.runtime.checkpoints.run_folder import RunFolder
from rainband.runtime.checkpoints.savepoint_folder import SavepointFolder
from rainband.runtime.checkpoints.storage import RemoteStateFiles


def test_no_call_fails_once_the_file_has_the_new_password(monkeypatch, tmp_path):
    credentials = tmp_path / "credentials"
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_CONFIG_FILE", os.devnull)
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(credentials))

    def rotate(server, password, in_file=None):
        credentials.write_text(
            f"[default]\naws_access_key_id = {USER}\naws_secret_access_key = {in_file or password}\n"
        )
        server.kill()
        server.password = password
        server.start()

    with closing(started(Minio)) as server:
        monkeypatch.setitem(fsspec.config.conf, "s3", {"endpoint_url": f"http://127.0.0.1:{server.port}"})
        rotate(server, "first-password")
        state = RemoteStateFiles(f"{server.url}/state", "shop-1")
        bundles = RemoteBundles(f"{server.url}/code")
        savepoints = SavepointFolder(f"{server.url}/savepoints", "shop")
        digest = sha256(b"code").hexdigest()
        (savepoint := tmp_path / "savepoint").write_bytes(b"saved")

        def use_all(number):
            state._put(f"{state.root}{number}", b"state")
            RunFolder(f"{server.url}/state", "shop-1").write("plan", b"plan")
            bundles.put(digest, b"code")
            savepoints.put(savepoint, number)
            assert state.read(f"{state.root}1") == b"state"
            assert bundles.get(digest) == b"code"
            assert len(savepoints.times()) == number

        use_all(1)
        rotate(server, "second-password")
        use_all(2)
        rotate(server, "third-password", in_file="wrong-password")
        with pytest.raises(StoreError):
            bundles.get(digest)
        rotate(server, "third-password")
        use_all(3)
