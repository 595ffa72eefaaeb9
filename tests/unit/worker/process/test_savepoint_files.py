"""A worker takes what its host has of a savepoint, and fetches only the rest."""

import hashlib
import os
import shutil

import pytest

from rainband.errors import ClusterUnavailable, StoreError
from rainband.records.checkpoints import Checkpoint, Selection
from rainband.records.requests import Piece
from rainband.runtime.checkpoints.pieces import LAST, framed
from rainband.runtime.host.directories import database_path, warm_directory
from rainband.runtime.host.sent_files import note_sent
from rainband.worker.process import savepoint_files
from rainband.worker.process.savepoint_files import SavepointFiles
from rainband.worker.process.warm_up import take_over

SAVEPOINT = Checkpoint(1, 0, (), plan=b"plan", taken_from="t-1-1")
BLOBS = {hashlib.sha256(data).hexdigest(): data for data in (b"kept", b"gone", b"damaged")}
DIGEST = next(iter(BLOBS))


def test_of_the_state_that_a_host_has_sent_only_what_is_gone_or_damaged_is_fetched(tmp_path):
    old, fetched = tmp_path / "t-1-1", []
    old.mkdir()
    for digest, data in BLOBS.items():
        (old / data.decode()).write_bytes(data)
        note_sent(old, digest, old / data.decode())
    (old / "gone").unlink()
    (old / "damaged").write_bytes(b"?")

    def download(request):
        fetched.append(BLOBS[request.digest])
        return Piece(fetched[-1], len(fetched[-1]))

    files = SavepointFiles(SAVEPOINT, {}, tmp_path, tmp_path / "fetched", download)
    paths = {digest: files.path(digest) for digest in BLOBS}
    shutil.rmtree(old)
    assert {digest: path.read_bytes() for digest, path in paths.items()} == BLOBS
    assert {digest: files.read(digest) for digest in BLOBS} == BLOBS
    assert sorted(fetched) == [b"damaged", b"gone"]


@pytest.mark.parametrize("selection", [None, Selection()])
def test_a_flipped_bit_in_a_copy_on_this_host_or_in_a_download_is_not_read(tmp_path, monkeypatch, selection):
    monkeypatch.setattr(savepoint_files, "RETRY_S", 0.0)
    good = framed(b"row") + LAST
    digest, bad = hashlib.sha256(good).hexdigest(), good.replace(b"row", b"rov")
    (sent := tmp_path / "t-1-1" / "file").parent.mkdir()
    sent.write_bytes(bad)
    os.utime(sent, (0, 0))  # a disk that flips a bit leaves the time alone
    note_sent(sent.parent, digest, sent)
    answers = [good, good, bad]
    files = SavepointFiles(
        SAVEPOINT, {digest: selection}, tmp_path, tmp_path / "fetched", lambda _: Piece(answers.pop(), len(good))
    )
    files.path(digest)
    assert files.read(digest) == files.path(digest).read_bytes() == good


def test_a_share_of_a_file_is_not_taken_for_the_whole(tmp_path):
    share = framed(b"ke") + LAST

    def download(request):
        return Piece(b"kept", 4) if request.selection is None else Piece(share, len(share))

    assert (
        SavepointFiles(SAVEPOINT, {DIGEST: Selection()}, tmp_path, tmp_path, download).path(DIGEST).read_bytes()
        == share
    )
    assert SavepointFiles(SAVEPOINT, {}, tmp_path, tmp_path, download).read(DIGEST) == b"kept"


def test_a_download_waits_for_nimbus_but_not_for_ever(tmp_path, monkeypatch):
    monkeypatch.setattr(savepoint_files, "RETRY_S", 0.0)
    answers = [Piece(b"kept", 4), None]

    def download(request):
        if not answers or (answer := answers.pop()) is None:
            raise ClusterUnavailable("no Nimbus leads")
        return answer

    files = SavepointFiles(SAVEPOINT, {}, tmp_path, tmp_path, download)
    assert files.read(DIGEST) == b"kept"
    monkeypatch.setattr(savepoint_files, "FETCH_S", 0.0)
    with pytest.raises(StoreError, match=f"cannot fetch the state file {DIGEST[:12]}: no Nimbus leads"):
        files.read(DIGEST)


def test_each_slot_takes_over_its_own_database_or_that_of_its_warm_up(tmp_path):
    old, new, warm = tmp_path / "t-1-1", tmp_path / "t-2-2", warm_directory(tmp_path, "t-1-1", 2)
    for directory in (old, new, warm):
        directory.mkdir()
    database_path(old, 1).write_text("own")
    (old / "rows-1.sqlite-wal").write_text("its log")
    database_path(warm, 2).write_text("warmed up")
    (new / "rows-2.sqlite-wal").write_text("the log of another file")
    (warm / DIGEST).write_text("fetched")
    for port in (1, 2, 3, 1, 2):
        take_over(new, port, "t-1-1", new / f"savepoint-{port}")
    assert {str(path.relative_to(new)): path.read_text() for path in tmp_path.rglob("*") if path.is_file()} == {
        "rows-1.sqlite": "own",
        "rows-1.sqlite-wal": "its log",
        "rows-2.sqlite": "warmed up",
        f"savepoint-2/{DIGEST}": "fetched",
    }
