"""Stored checkpoints are small, come back unchanged, and stay readable for every Nimbus that could take over."""

from contextlib import closing
from random import Random

import msgspec
import pytest

from rainband.errors import StoreError
from rainband.nimbus.checkpointing.checkpoint_records import CheckpointWriter, read_checkpoint
from rainband.nimbus.store.election import Candidate, CandidateFormats, identity_from, queue_of
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.nimbus.store.sqlite_store import SqliteStore
from rainband.records.checkpoints import Checkpoint, CheckpointPart


class CountingStore(MemoryStore):
    allowed_format = 2
    written_bytes = 0

    def write(self, epoch, changes):
        super().write(epoch, changes)
        self.written_bytes += sum(len(change.value) for change in changes)


def checkpoint(number, folders=("/state",), before=None):
    files = [tuple(f"{folder}/0-{number - age}" for age in reversed(range(20))) for folder in folders]
    return Checkpoint(number, 0, tuple(CheckpointPart(number, 0, (1,), own) for own in files), before=before)


@pytest.mark.parametrize("length", [10, 1000])
def test_a_record_is_small_however_long_the_paths_are(length):
    store, writer = CountingStore(), CheckpointWriter()
    epoch, folders = store.lead(), [Random(seed).randbytes(length // 2).hex() for seed in range(3)]
    for number in range(1000, 1064):
        newest = checkpoint(number, folders, checkpoint(900, folders))
        writer.write(store, epoch, "t", newest)
        assert read_checkpoint(store.read_all().values, "t") == newest
    assert store.written_bytes / 64 < 400


@pytest.mark.parametrize("files", [(), ("",), ("a",), ("a", "a.0", "a"), ("s3://ü/1", "/ü/1", "0" * 64)])
def test_any_names_come_back(files):
    store, stored = CountingStore(), Checkpoint(1, 0, (CheckpointPart(1, 0, (), files),))
    CheckpointWriter().write(store, store.lead(), "t", stored)
    assert read_checkpoint(store.read_all().values, "t") == stored


def test_a_record_with_the_wrong_base_is_rejected():
    store = CountingStore()
    CheckpointWriter().write(store, store.lead(), "t", checkpoint(1))
    first = store.read_all().values["checkpoint/t"]
    CheckpointWriter().write(store, store.lead(), "t", checkpoint(2))
    with pytest.raises(msgspec.DecodeError, match="checkpoint of t is damaged"):
        read_checkpoint(store.read_all().values | {"checkpoint/t": first}, "t")


def test_the_format_rises_with_the_first_compact_record_that_is_accepted(tmp_path):
    with closing(SqliteStore(tmp_path)) as store:
        epoch, writer = store.lead(), CheckpointWriter()
        with pytest.raises(StoreError):
            writer.write(store, epoch + 1, "t", checkpoint(1))
        assert store._format() == 1
        writer.write(store, epoch, "t", checkpoint(2))
    with closing(SqliteStore(tmp_path)) as store:
        assert (store._format(), read_checkpoint(store.read_all().values, "t")) == (2, checkpoint(2))


def test_an_older_candidate_counts_until_it_is_upgraded_or_long_gone():
    new, upgraded = queue_of(f"{identity_from(digit * 32)}-000000000{digit}" for digit in "13")
    old, formats = Candidate(2, "", "2" * 32), CandidateFormats()
    story = [(0, old, 1), (1, None, 1), (60, None, 1), (61, None, 2), (62, old, 1), (63, None, 1), (64, upgraded, 2)]
    for now, standby, common in story:
        formats.see({new: "n1"} | ({standby: "n2"} if standby else {}), now)
        assert formats.common == common, now
