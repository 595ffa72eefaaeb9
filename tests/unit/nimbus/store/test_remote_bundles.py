"""Bundles behind a URL: whole or not there, checked, and any trouble told in one line."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest

from rainband.errors import StoreError, UsageError
from rainband.nimbus.store.remote_bundles import RemoteBundles

DATA = b"PK" * 1000
DIGEST = hashlib.sha256(DATA).hexdigest()


@pytest.fixture(params=["file", "memory"])
def remote_bundles(request: pytest.FixtureRequest, tmp_path: Path) -> RemoteBundles:
    path = tmp_path / "shared" / "bundles"
    return RemoteBundles(path.as_uri() if request.param == "file" else f"memory://{path}")


def test_what_was_put_is_there_until_it_is_deleted(remote_bundles: RemoteBundles) -> None:
    assert remote_bundles.digests() == set()
    remote_bundles.put(DIGEST, DATA)
    remote_bundles.put(DIGEST, DATA)
    assert remote_bundles.get(DIGEST) == DATA
    assert remote_bundles.digests() == {DIGEST}
    remote_bundles.delete(DIGEST)
    remote_bundles.delete(DIGEST)
    assert remote_bundles.digests() == set()
    with pytest.raises(StoreError, match=f"cannot read bundle {DIGEST[:12]}: FileNotFoundError"):
        remote_bundles.get(DIGEST)


def test_another_one_sees_it(tmp_path: Path) -> None:
    one, other = RemoteBundles(tmp_path.as_uri()), RemoteBundles(tmp_path.as_uri())
    assert other.digests() == set()
    one.put(DIGEST, DATA)
    assert other.digests() == {DIGEST}


def test_what_is_half_written_or_corrupt_is_no_bundle(tmp_path: Path) -> None:
    remote_bundles = RemoteBundles(tmp_path.as_uri())
    (tmp_path / f"{DIGEST}.part").write_bytes(DATA[:10])
    assert remote_bundles.digests() == set()
    (tmp_path / DIGEST).write_bytes(DATA[:10])
    with pytest.raises(StoreError, match=f"its bundle {DIGEST[:12]} is corrupt"):
        remote_bundles.get(DIGEST)


def test_trouble_is_one_line_with_the_url(tmp_path: Path) -> None:
    (tmp_path / "taken").touch()
    remote_bundles = RemoteBundles((tmp_path / "taken").as_uri())
    with pytest.raises(StoreError, match=f"file://.*taken cannot store bundle {DIGEST[:12]}: "):
        remote_bundles.put(DIGEST, DATA)


def test_a_url_of_no_known_kind_is_refused() -> None:
    with pytest.raises(UsageError, match=r"nimbus\.bundles\.url: nothing://x: Protocol not known"):
        RemoteBundles("nothing://x")
