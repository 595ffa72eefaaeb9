"""Overflow files follow their topology to another host. A drain waits for that, and a listing names what it lacks."""

from functools import partial

import pytest

from kit.clusters import WALL, heartbeat, word_count
from rainband.errors import Refused
from rainband.nimbus.core import NimbusCore
from rainband.nimbus.store.blobs import MemoryBlobs
from rainband.nimbus.store.memory_store import MemoryStore
from rainband.records.copies import Addressee, OverflowMove, Partner, StoreOverflow
from rainband.records.drains import Drain
from rainband.records.requests import GetTopology, Submit
from rainband.runtime.host.overflow_folders import list_filled_folders, overflow_path, store_piece
from rainband.supervisor.copies import overflow_sender

MOVE = OverflowMove(("wc", 0), Partner("a", "a:6698"))


def lead(store):
    nimbus = NimbusCore(store, MemoryBlobs(), {}, 0.0, require_bundle=False)
    return lambda request: nimbus.handle(request, 10.0, WALL)


def report(supervisor, *names, **fields):
    return heartbeat(supervisor, copy_port=6698, filled_overflow=tuple((name, 0) for name in names), **fields)


def test_files_go_to_a_host_of_their_topology_and_are_named_until_then():
    store = MemoryStore()
    ask = lead(store)
    ask(report("a"))
    ask(Submit("wc", word_count().encode()))
    assert ask(report("a", "wc")).overflow_moves == ()
    (move,) = ask(report("b", "wc", "killed")).overflow_moves
    assert (move.folder, move.heir.supervisor) == (("wc", 0), "a")
    ask = lead(store)  # which has never heard of b
    assert ask(GetTopology("wc")).unreached_hosts == ("b",)
    ask(report("b"))
    assert ask(GetTopology("wc")).unreached_hosts == ()


def test_a_drain_waits_for_the_files_and_is_refused_if_no_host_can_take_them():
    ask = lead(MemoryStore())
    ask(report("a", "killed"))
    ask(heartbeat("old", copy_port=6698))
    assert "no other host can take them" in ask(Drain("a")).message
    ask(report("b"))
    assert ask(Drain("a")).overflowed == ("killed",)
    assert [move.heir.supervisor for move in ask(report("a", "killed")).overflow_moves] == ["b"]
    ask(report("a"))
    assert ask(Drain("a", "look")).left == ()


def test_a_move_that_is_interrupted_at_any_point_leaves_each_file_once(tmp_path, monkeypatch):
    def store_and_fail(piece):
        store_piece(tmp_path / "heir", piece)
        if failures.pop():
            raise TimeoutError

    monkeypatch.setattr(overflow_sender, "PIECE_BYTES", 4)
    folder = overflow_path(tmp_path / "owner", "wc", 0)
    folder.mkdir(parents=True)
    (tmp_path / "heir").mkdir()
    (folder / "dead_letters-2-00000001.jsonl").write_bytes(b"first\n")
    (folder / "dead_letters-2-00000002.jsonl").write_bytes(b"second\n")
    send = partial(overflow_sender.send_folder, tmp_path / "owner", MOVE, "cluster", store_and_fail)
    for stored_pieces in (0, 1, 2):
        failures = [True] + [False] * stored_pieces
        with pytest.raises(TimeoutError):
            send()
    failures = [False] * 2
    send()
    arrived = list(overflow_path(tmp_path / "heir", "wc", 0).iterdir())
    assert sorted(path.read_bytes() for path in arrived) == [b"first\n", b"second\n"]
    assert {path.stat().st_mode & 0o077 for path in arrived} == {0}
    assert [list_filled_folders(tmp_path / host) for host in ("owner", "heir")] == [(), (("wc", 0),)]


@pytest.mark.parametrize(("name", "file"), [("..", f"late-moved{'0' * 16}-00000001.jsonl"), ("wc", "../plan")])
def test_only_overflow_files_are_stored(tmp_path, name, file):
    with pytest.raises(Refused, match="not the name of an overflow file"):
        store_piece(tmp_path, StoreOverflow(Addressee("cluster", "a"), (name, 0), file, 1, 0, b"x"))
