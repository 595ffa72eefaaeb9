"""What a worker on the host a reads when files are elsewhere, missing or damaged."""

import pytest

from rainband.errors import ClusterUnavailable, StoreError
from rainband.records.checkpoints import CheckpointPart
from rainband.runtime.checkpoints.copied_files import CopiedStateFiles
from rainband.runtime.checkpoints.pieces import LAST, MORE, DamagedFile, bodies_in, framed

LARGE = framed(b"a record in two pieces")
FILES = {"large.0": LARGE[:15] + MORE, "large.1": LARGE[15:] + MORE, "last": framed(b"rows") + LAST}
RECORDS = [b"a record in two pieces", b"rows", b""]


@pytest.fixture
def state(tmp_path):
    return tmp_path / "state"


def write_files(state, damaged=""):
    state.mkdir()
    for name, data in FILES.items():
        (state / name).write_bytes(data[:9] + b"?" + data[10:] if name == damaged else data)


def open_files(state, hosts, answers, local_use="", more_parts=()):
    """Each host in `answers` raises that error, or sends its files if it is None."""

    def fetch(host, owner, name):
        assert owner == hosts[0]
        if answers[host] is not None:
            raise answers[host]
        return FILES[name]

    parts = [CheckpointPart(1, 0, (1,), tuple(f"/old/{name}" for name in FILES), hosts=hosts), *more_parts]
    return CopiedStateFiles(state, state.with_name("fetched"), "a", parts, fetch, local_use)


def read_all(files):
    return list(bodies_in([f"/old/{name}" for name in FILES], files.read))


def test_whole_files_need_no_other_host(state):
    write_files(state)
    assert read_all(open_files(state, ("a", "b"), {})) == RECORDS


@pytest.mark.parametrize("damaged", FILES)
def test_a_damaged_file_is_repaired_from_its_copy(state, damaged):
    write_files(state, damaged)
    assert read_all(open_files(state, ("a", "b"), {"b": None})) == RECORDS
    assert {path.name: path.read_bytes() for path in state.iterdir()} == FILES


@pytest.mark.parametrize(("answer", "goes_back"), [(StoreError("b is down"), True), (ClusterUnavailable("b"), False)])
def test_damage_counts_only_if_no_living_host_may_have_a_copy(state, answer, goes_back):
    write_files(state, damaged="last")
    with pytest.raises(StoreError) as raised:
        read_all(open_files(state, ("a", "b"), {"b": answer}))
    assert isinstance(raised.value, DamagedFile) == goes_back


@pytest.mark.parametrize("hosts", [("a", "b"), ("c", "b")])
def test_a_file_that_no_host_sends_is_awaited(state, hosts):
    state.mkdir()
    answers = {"b": StoreError("the copy is damaged"), "c": StoreError("c is down")}
    with pytest.raises(StoreError, match=r"cannot fetch the state file large\.0: the copy is damaged") as raised:
        read_all(open_files(state, hosts, answers))
    assert not isinstance(raised.value, DamagedFile)


def test_the_original_is_fetched_if_its_copy_is_damaged(state):
    assert read_all(open_files(state, ("c", "b"), {"b": StoreError("the copy is damaged"), "c": None})) == RECORDS


def test_a_new_disk_gets_back_even_the_files_that_are_not_read(state):
    open_files(state, ("a", "b"), {"b": None}).read("/old/last")
    assert {path.name for path in state.iterdir()} == FILES.keys()


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"local_use": "'sink' uses a local path"}, "perhaps further files, because 'sink' uses a local path"),
        ({"more_parts": [CheckpointPart(1, 0, (2,), ("other",), hosts=("a",))]}, "some have no copy"),
    ],
)
def test_a_new_disk_stays_empty_if_the_copies_are_not_all_that_it_had(state, options, problem):
    with pytest.raises(StoreError, match=problem):
        read_all(open_files(state, ("a", "b"), {"b": None}, **options))
    assert not state.exists()
