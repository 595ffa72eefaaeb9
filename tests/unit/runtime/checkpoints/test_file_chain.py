"""What is written follows what changes, and a checkpoint shares no file with the one that Nimbus falls back to."""

from itertools import pairwise
from random import Random

import pytest

from rainband.records.checkpoints import FILES_MAX, chain_number
from rainband.runtime.checkpoints import file_chain
from rainband.runtime.checkpoints.file_chain import FileChain
from rainband.runtime.checkpoints.files import WATERMARK, read_chain
from rainband.runtime.checkpoints.snapshot import Snapshot
from rainband.state.fingerprints import StoredClasses
from rainband.state.rows import ABSENT, Rows


class Changes:
    """A snapshot with so many bytes."""

    row_count = 1

    def __init__(self, size):
        self.size = size

    def changed_records(self):
        return [bytes(self.size)]

    def other_records(self):
        return []


def seconds_of_full_copies(share, changed_bytes, first=1000, seconds=200):
    chain, copies = FileChain("worker-", 0, None), []
    for step in range(round(seconds / share)):
        length = chain.chain_length
        is_whole = chain.begin(first + step, share)
        if step and not changed_bytes:  # the rule by which a Nimbus of release 0.3.0 finds the spare checkpoint
            assert is_whole == (chain_number(first + step - 1, length) != chain_number(first + step, length))
        if share < 1 and chain.should_end:
            chain.end_after(first + step)
        list(chain.steps(Changes(100_000 if is_whole else changed_bytes)))
        assert len(chain.confirm()) <= 2 * FILES_MAX + 1
        copies += [step * share] if is_whole else []
    return copies


@pytest.mark.parametrize("share", [1.0, 0.5, 0.1])
def test_a_chain_lasts_32_intervals_at_any_pace(share):
    copies = seconds_of_full_copies(share, 0)[1:]
    assert len(copies) >= 6
    assert all(abs(later - earlier - FILES_MAX) < 1 for earlier, later in pairwise(copies))


def test_the_first_chains_double_in_length():
    assert seconds_of_full_copies(0.1, 0, first=1, seconds=10) == pytest.approx([0, 0.1, 0.3, 0.7, 1.5, 3.1, 6.3])


def test_hot_keys_do_not_cause_more_full_copies():
    usual, fast = [len(seconds_of_full_copies(share, 10_000, seconds=60)) for share in (1.0, 0.1)]
    assert 4 < fast <= usual + 1


class Writer:
    """One table, its chain and its files."""

    def __init__(self, keys):
        self.rows, self.chain, self.files = Rows(), FileChain("worker-", 0, None), {}
        self.written_bytes = self.puts = self.copies = 0
        self.change(range(keys), "x" * 100)

    def change(self, keys, value):
        for key in keys:
            self.rows.put(self.rows.row(key), value)

    def write(self, watermark=0, gives_up=lambda: False, for_upload=False):
        """Returns whether the part is complete."""
        number = self.chain.number + 1
        snapshot = Snapshot(number, self.chain.begin(number, 1.0, for_upload), 0.0, 0.0, StoredClasses().reducers)
        snapshot.save_table(1, "table", self.rows)
        snapshot.save(1, WATERMARK, [watermark])
        self.copies += snapshot.whole
        for step in self.chain.steps(snapshot):
            if gives_up():
                return False
            if step is not None:
                assert step[0] not in self.files
                self.files[step[0]] = step[1]
                self.written_bytes += len(step[1])
                self.puts += 1
        return True

    def confirm(self):
        self.rows.confirm()
        self.files = {name: self.files[name] for name in self.chain.confirm() if name in self.files}

    def run(self, checkpoints, keys):
        for _ in range(checkpoints):
            self.change(keys, f"{self.chain.number:100}")
            self.write()
            self.confirm()

    def state(self):
        return {key: self.rows.get(key) for key in list(self.rows.keys())}

    def restored(self, names):
        """The rows and the watermark."""
        *records, (_, _, (watermark,)) = read_chain(names, self.files.__getitem__)
        newest = {row[0]: row for _, _, rows in records for row in rows}
        return dict([row for row in newest.values() if len(row) > 1]), watermark


@pytest.mark.parametrize(("keys", "files"), [(100, 1), (300, 5)])
def test_only_small_state_is_compacted_for_an_upload(keys, files):
    writer = Writer(0)
    for key in range(keys):
        writer.change([key], f"{key:1000}")
    writer.chain.number = 32
    writer.run(4, [7])
    writer.write(watermark=1, for_upload=True)
    assert len(writer.chain.files) == files
    assert writer.restored(writer.chain.files) == (writer.state(), 1)


def test_quiet_state_is_not_copied_again_and_takes_one_file_per_checkpoint():
    writer = Writer(10_000)
    writer.run(1, [])
    writer.written_bytes = writer.puts = 0
    writer.run(500, [7])
    assert (writer.copies, writer.puts) == (1, 500)
    assert writer.written_bytes < writer.chain.bytes_whole
    assert len(writer.files) <= 2 * (file_chain.SMALL_FILES + 1)
    assert writer.restored(writer.chain.files) == (writer.state(), 0)


def test_a_restore_reads_about_twice_the_state_at_most():
    writer = Writer(2000)
    for _ in range(600):
        writer.run(1, range(10))
        assert sum(len(writer.files[name]) for name in writer.chain.files) < 2.1 * writer.chain.bytes_whole
    assert 1 < writer.copies < 6


def test_state_has_a_mirror_only_while_it_is_quiet():
    writer = Writer(2000)
    writer.run(10, range(1000))
    assert writer.chain.mirror is None
    writer.run(2 * FILES_MAX, [7])
    assert writer.chain.mirror is not None


def test_a_restore_does_not_read_state_that_was_mostly_deleted():
    writer = Writer(2000)
    writer.run(FILES_MAX, [])
    writer.change(range(1900), ABSENT)
    writer.run(2, [])
    assert writer.chain.total_bytes < 20_000


def test_a_worker_without_changes_writes_no_file():
    writer = Writer(10)
    writer.run(FILES_MAX, [7])
    writer.puts = 0
    writer.run(5, [])
    assert writer.puts == 0
    writer.write(watermark=5)
    assert (writer.puts, writer.restored(writer.chain.files)) == (1, (writer.state(), 5))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_a_checkpoint_and_its_fallback_are_whole_and_share_no_file_whatever_is_given_up(monkeypatch, seed):
    for name, value in {"MIRRORED_BYTES": 500, "SMALL_BYTES": 3000, "PIECE_BYTES": 5000, "SMALL_FILES": 4}.items():
        monkeypatch.setattr(file_chain, name, value)
    dice, writer, last, fallback, switches = Random(seed), Writer(300), None, None, 0
    writer.chain = FileChain("worker-", 0, None, chain_length=4)
    for number in range(1, 500):
        for key in dice.sample(range(300), dice.choice([0, 0, 1, 1, 2, 25])):
            writer.change([key], dice.choice([ABSENT, f"{number:100}", f"{number:50}"]))
        copies = writer.copies
        if not writer.write(number // 5, gives_up=lambda: dice.random() < 0.03):
            if dice.random() < 0.1:
                writer.chain.fail()
        elif dice.random() < 0.8:  # Nimbus completes it
            if last and chain_number(last[0], 4) != chain_number(number, 4):
                fallback = last
                switches += writer.copies == copies
            last = number, writer.chain.files, (writer.state(), number // 5)
            if dice.random() < 0.7:
                writer.confirm()
        if fallback:
            assert set(fallback[1]).isdisjoint(last[1])
            assert (writer.restored(last[1]), writer.restored(fallback[1])) == (last[2], fallback[2])
    assert switches > 30
