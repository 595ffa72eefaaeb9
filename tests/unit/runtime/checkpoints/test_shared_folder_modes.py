"""Other users cannot read the state and the code that a cluster keeps in a shared folder."""

import os

from rainband.nimbus.store.remote_bundles import RemoteBundles
from rainband.runtime.checkpoints.storage import RemoteStateFiles


def test_state_and_code_are_closed_to_others(tmp_path):
    mask = os.umask(0)
    try:
        RemoteStateFiles(str(tmp_path), "shop-1")._put(f"{tmp_path}/shop-1/part", b"state")
        RemoteBundles(str(tmp_path)).put("0" * 64, b"code")
    finally:
        os.umask(mask)
    assert [path.stat().st_mode & 0o777 for path in tmp_path.rglob("*") if path.is_file()] == [0o660, 0o660]
