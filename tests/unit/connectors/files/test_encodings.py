"""No code page is guessed, undecodable rows can be replayed, and a change of `encoding` keeps the place in a file."""

import gzip
from zlib import crc32

import pytest

from kit.reading import keeping, kept
from rainband import LocalCluster
from rainband.connectors.files.source.decompression import HEAD, Content
from rainband.connectors.files.source.recoding import recode
from rainband.connectors.files.source.text import TAIL
from rainband.connectors.files.source.tracking import Position
from rainband.core.config.text import find_encoding
from rainband.formats import Json
from rainband.sources import FileSpout


@pytest.fixture
def cluster():
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster


def test_the_standard_library_reads_marks_and_zeros_but_guesses_no_code_page():
    """`json.detect_encoding` is not documented, so a release of Python might change it."""
    for encoding in "utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-le", "utf-32-be":
        assert find_encoding("city\nŁódź\n".encode(encoding)) == encoding
    assert {find_encoding(data) for data in (b"", b"a", "Łódź".encode("cp1250"))} == {"utf-8"}


def test_a_file_with_an_undecodable_header_is_read_once_its_encoding_is_named(cluster, tmp_path):
    (path := tmp_path / "a.csv").write_bytes("Straße,n\na,1\n".encode("cp1252"))
    running = cluster.submit(keeping(FileSpout(path, outputs=["Straße", "n"])))
    cluster.advance(1)
    assert ["its header is not UTF-8" in letter.error for letter in running.dead_letters().letters] == [True]
    running = cluster.submit(keeping(FileSpout(path, outputs=["Straße", "n"], encoding="cp1252")), replace=True)
    cluster.advance(2)
    assert kept(running) == [("a", "1")]


@pytest.mark.parametrize(
    ("name", "text", "format", "first_encoding"),
    [
        ("a.csv", "city\nLeeds\nŹródło\nŻŹ\n", None, None),
        ("a.csv", "city\nLeeds\nŹródło\nŻŹ\n", None, "cp1252"),  # which lacks the byte of Ź
        ("a.json", '[{"city": "Leeds"}, {"city": "Źródło"}, {"city": "ŻŹ"}]', Json(each="$"), None),
        ("a.json", '{"rows": [{"city": "Leeds"}, {"city": "Źródło"}, {"city": "ŻŹ"}]}', Json(each="rows"), None),
    ],
)
def test_undecodable_rows_are_replayed_in_the_right_encoding(cluster, tmp_path, name, text, format, first_encoding):
    (path := tmp_path / name).write_bytes(text.encode("cp1250"))

    def make_topology(encoding):
        return keeping(FileSpout(path, outputs=["city"], format=format, follow=True, encoding=encoding))

    running = cluster.submit(make_topology(first_encoding))
    cluster.advance(1)
    assert ["encoding=" in letter.error for letter in running.dead_letters().letters] == [True, True]
    running = cluster.submit(make_topology("cp1250"), replace=True)
    running.replay_dead_letters()
    cluster.advance(2)
    assert kept(running) == [("Leeds",), ("Źródło",), ("ŻŹ",)]


def test_no_code_page_is_applied_to_the_dead_letter_of_a_marked_file(cluster, tmp_path):
    (path := tmp_path / "a.csv").write_bytes("city\nLeeds\nKöln".encode("utf-8-sig") + b"\xff\n")
    running = cluster.submit(keeping(FileSpout(path, follow=True, encoding="cp1252")))
    cluster.advance(1)
    running.replay_dead_letters()
    cluster.advance(2)
    assert kept(running) == [("Leeds",)]


def rotate(path):
    path.with_name("a.log.1.gz").write_bytes(gzip.compress(path.read_bytes()))
    path.write_bytes(b"")


@pytest.mark.parametrize("meanwhile", [lambda path: None, rotate], ids=["same file", "rotated"])
@pytest.mark.parametrize(("before", "after"), [(None, "cp1250"), ("cp1252", "cp1250"), ("cp1250", None)])
def test_another_encoding_continues_at_the_same_row(cluster, tmp_path, before, after, meanwhile):
    path = tmp_path / "a.log"
    path.write_bytes("Łódź ś\n".encode("cp1250") + b"same\n" * 100)
    running = cluster.submit(keeping(FileSpout(path, follow=True, encoding=before, errors="replace")))
    cluster.advance(1)
    running.kill(wait_s=0, savepoint=tmp_path / "saved")
    path.write_bytes(path.read_bytes() + b"same\nlast\n")
    meanwhile(path)
    topology = keeping(FileSpout(path, follow=True, encoding=after, errors="replace"))
    running = cluster.submit(topology, start_from=tmp_path / "saved")
    cluster.advance(2)
    assert (kept(running)[1:], running.errors()) == ([("same",)] * 101 + [("last",)], ())


@pytest.mark.parametrize(
    ("counted_in", "ascii_lines"), [("", 0), ("", HEAD), ("cp1250", 0), ("cp1250", HEAD), ("cp1252", 0)]
)
def test_a_position_that_names_no_encoding_is_converted(tmp_path, counted_in, ascii_lines):
    """The letters add as many bytes as a row has, so the tail of the position also fits one row off."""
    data = b"a\n" * ascii_lines + "Łódź\n".encode("cp1250") + b"ab\n" * 100
    (path := tmp_path / "a.log").write_bytes(data + b"ab\n" * 2)
    text = data.decode(counted_in).encode() if counted_in else data
    stored = (len(text), 1 + text.count(b"\n"), crc32(text[-TAIL:]), len(text[:HEAD]), crc32(text[:HEAD]), 0, 0.0, -1)
    position = recode(Position.from_tuple(stored), lambda name: Content(path.open("rb"), "", True, name), "cp1250")
    assert (position.offset, position.encoding) == (len(data.decode("cp1250").encode()), "cp1250")


def test_a_stored_position_has_at_most_twelve_values():
    position = Position(offset=3, items=1, item_mark="<each a>", target="/a", encoding="cp1252", sample=b"1234")
    assert len(position.to_tuple()) == 12
    assert Position.from_tuple(position.to_tuple()) == position
