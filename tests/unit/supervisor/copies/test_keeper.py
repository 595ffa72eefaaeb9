"""Files on their way from one host's folder to its partner's copies, and back."""

import os

import pytest

from rainband.records.copies import Addressee, CopyFiles, Partner, ReadFile
from rainband.supervisor.copies.copier import Transfer
from rainband.supervisor.copies.keeper import CopyKeeper, Release
from rainband.supervisor.copies.sending import OwnFiles
from rainband.supervisor.disk import SupervisorMemory

TO = Addressee("cluster", "b")
FOLDER = ("job-1-1", "a")


@pytest.fixture
def keeper(tmp_path):
    memory = SupervisorMemory("b", "token")
    memory.cluster_id = "cluster"
    return CopyKeeper(tmp_path / "b", tmp_path / "b" / "topologies", memory, is_full=lambda: False)


def test_files_that_a_deploy_has_linked_are_not_sent_again(tmp_path, keeper):
    old, new = tmp_path / "job-1-1" / "state", tmp_path / "job-2-1" / "state"
    old.mkdir(parents=True)
    new.mkdir(parents=True)
    for name in ("copied", "uncopied"):
        (old / name).write_bytes(name.encode())
        os.link(old / name, new / f"from-{name}")
    sent = []

    def send(run, *names):
        transfer = Transfer(Partner("b", ""), run, names, (), frozenset(), 0.0)
        files = OwnFiles(tmp_path, "a")
        return files.send(transfer, "cluster", lambda request: sent.extend(request.files) or keeper.answer(request))

    send("job-1-1", "copied")
    assert send("job-2-1", "from-copied", "from-uncopied") == ("from-copied", "from-uncopied")
    assert sent == ["copied", "from-uncopied"]
    assert keeper.answer(ReadFile(TO, ("job-2-1", "a"), "from-copied")).data == b"copied"


@pytest.mark.parametrize("kept_bytes", [0, 4, 7])
def test_a_damaged_copy_is_not_served(tmp_path, keeper, kept_bytes):
    keeper.answer(CopyFiles(TO, FOLDER, {"file": bytes(4)}))
    os.truncate(next(tmp_path.rglob("file")), kept_bytes)
    assert "is damaged" in keeper.answer(ReadFile(TO, FOLDER, "file")).message


@pytest.mark.parametrize(
    ("sent", "problem"),
    [
        (CopyFiles(Addressee("cluster", "c"), FOLDER, {"file": b""}), "another supervisor has the address of c"),
        (CopyFiles(Addressee("other", "b"), FOLDER, {"file": b""}), "another supervisor has the address of b"),
        (CopyFiles(TO, ("..", "a"), {"file": b""}), "is not a plain name"),
        (CopyFiles(TO, FOLDER, {"../file": b""}), "is not a plain name"),
    ],
)
def test_a_misdirected_request_stores_nothing(tmp_path, keeper, sent, problem):
    assert problem in keeper.answer(sent).message
    assert not list(tmp_path.rglob("file"))


def test_a_release_spares_a_folder_that_was_written_since(keeper):
    keeper.answer(CopyFiles(TO, FOLDER, {"file": b""}))
    release = Release("cluster", [FOLDER], keeper.writes)
    keeper.answer(CopyFiles(TO, FOLDER))
    keeper.release(release)
    assert keeper.list_folders() == [FOLDER]
    keeper.release(release._replace(writes=keeper.writes))
    assert keeper.list_folders() == []
