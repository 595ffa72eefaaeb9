"""Lines and server-sent events are the same however the network cuts their bytes."""

from types import SimpleNamespace

import pytest

from rainband import TopologyBuilder, UsageError
from rainband.cli.submitting.guarantees import guarantee_of
from rainband.connectors.feeds.event_stream import EventParser
from rainband.connectors.feeds.lines import LineCutter, TooLong
from rainband.sources import SocketSpout, SseSpout, WebSocketSpout


def in_pieces(make, data):
    """What comes out, which must be the same for each size of piece."""
    found = []
    for size in (len(data), 1, 2, 3, 7):
        parser = make()
        found.append([each for at in range(0, len(data), size) for each in parser.feed(data[at : at + size])])
    assert found == found[:1] * 5
    return found[0]


@pytest.mark.parametrize(
    ("data", "lines"),
    [
        (b"a\nb\r\nc\rd\n\n\r\n\re", [b"a", b"b", b"c", b"d", b"", b"", b""]),
        (b"\xef\xbb\xbfa\n\xef\xbb\xbfb\n", [b"a", b"\xef\xbb\xbfb"]),
        (b"\xef\xbba\x0b\x0c\x85\n", [b"\xef\xbba\x0b\x0c\x85"]),
        (b"\n\n", [b"", b""]),
    ],
)
def test_lines(data, lines):
    assert in_pieces(lambda: LineCutter(100), data) == lines


def test_a_line_without_an_end_takes_no_more_memory_than_the_limit():
    cutter = LineCutter(2000)
    (long,) = [line for _ in range(1000) for line in cutter.feed(b"x" * 300)]
    assert (type(long), len(long), cutter.rest, cutter.is_skipping) == (TooLong, 1000, b"", True)
    assert list(map(type, cutter.feed(b"x\nok\n" + b"y" * 2001 + b"\n" + b"z" * 2000 + b"\n"))) == [
        bytes,
        TooLong,
        bytes,
    ]


@pytest.mark.parametrize(
    ("data", "events"),
    [
        (b"data: a\ndata:b\ndata:  c\n\n", [(b"a\nb\n c", "0", "message")]),
        (
            b"\xef\xbb\xbfdata: a: b\r\rdata\r\n\r\ndata\ndata\n\n",
            [(text, "0", "message") for text in (b"a: b", b"", b"\n")],
        ),
        (b": hello\n\nData: a\ndata : b\nother: c\n\n", []),
        (b"event: add\n\ndata: a\n\nevent: add\ndata: b\n\n", [(b"a", "0", "message"), (b"b", "0", "add")]),
        (
            b"id: 1\ndata: a\n\ndata: b\n\nid\ndata: c\n\n",
            [(b"a", "1", "message"), (b"b", "1", "message"), (b"c", "", "message")],
        ),
        (b"id: 1\n\nid: 2\0\ndata: a\n\n", [(None, "1", "message"), (b"a", "1", "message")]),
        (b"data: a\n\nid: 2\ndata: cut\n", [(b"a", "0", "message")]),
    ],
)
def test_events(data, events):
    assert in_pieces(lambda: EventParser("0", 100), data) == events


@pytest.mark.parametrize(
    ("text", "seconds"), [(b"1500", 1.5), (b"1.5", None), (b"-1", None), (b"", None), (b"9" * 400, 3600)]
)
def test_retry(text, seconds):
    parser = EventParser("", 1000)
    parser.feed(b"retry: %b\n" % text)
    assert parser.retry_s == seconds


@pytest.mark.parametrize("data", [b"data: 12345\n" * 1000, b"data: " + b"1" * 5000 + b"\n"])
def test_an_event_that_is_too_long_keeps_its_id_and_spoils_no_other(data):
    parser = EventParser("", 100)
    assert (parser.feed(data), parser.is_skipping) == ([], True)
    long, short = parser.feed(b"id: 7\n\ndata: ok\n\n")
    assert (type(long.data), long.id, short.data, parser.is_in_event) == (TooLong, "7", b"ok", False)


def reading(*pieces, **how):
    """A reader of events whose server sends these pieces. None is a pause of a second."""
    source, rest = SseSpout("http://localhost", **how).source_to_read(), list(pieces)
    source.context = SimpleNamespace(now=lambda: -rest.count(None), decoder=SimpleNamespace(format=None))
    made = source.open("", None)
    made.body = SimpleNamespace(
        take=lambda wait_s: rest.pop(0) if rest else None, has_data=True, has_asked=True, has_answer=True
    )
    return made


def test_one_read_gets_past_unwanted_events_and_the_pieces_of_a_long_one():
    others = [b"id: %d\nevent: other\ndata: ?\n\n" % number for number in range(100)]
    events = reading(*others, b"id: last\nevent: note\ndata: a", b"b", b"c\n\n", event="note")
    assert (events.read(10).raw(0), events.position) == (b"abc", "last")


@pytest.mark.parametrize(
    ("piece", "fault"),
    [
        (b'{"id": 1}\n', """not server-sent events, such as b'{"id": 1}'"""),
        (b"data: without an empty line\n", "has been incomplete for 30 s"),
        (b"x", "has been incomplete for 30 s"),
        (b": alive\nping\nx-note: unknown\n\n", ""),
    ],
)
def test_bytes_that_make_no_event_are_an_outage_until_one_comes(piece, fault):
    events = reading(*[piece, None] * 35, b"\n\ndata: a\n\n")
    assert not any(events.read(10) for _ in range(35))
    assert fault in events.outage_reason if fault else not events.outage_reason
    assert events.read(10)
    assert not events.outage_reason


@pytest.mark.parametrize(("piece", "fault"), [(b"data: a\n", "inside its first event"), (b"<html>\n", "such as")])
def test_an_answer_that_ends_with_only_broken_events_is_a_failure(piece, fault):
    events = reading(piece, b"")
    events.read(10)
    with pytest.raises(ConnectionError, match=fault):
        events.read(10)


@pytest.mark.parametrize("spout", [SocketSpout("localhost", 9999), WebSocketSpout("ws://localhost")])
def test_submit_says_which_feeds_cannot_read_again(spout):
    builder = TopologyBuilder("feed")
    builder.set_spout("feed", spout)
    topology = builder.create_topology()
    assert "cannot replay" in guarantee_of(topology, topology.plan.components["feed"])
    with pytest.raises(UsageError, match="a live feed has no end"):
        topology.bounded()


@pytest.mark.parametrize(
    ("make", "problem"),
    [
        (lambda: SocketSpout("localhost:9999", 9999), "host is"),
        (lambda: SocketSpout("localhost", "9999"), "port is"),
        (lambda: SocketSpout("localhost", 9999, timeout_s=0), "timeout_s is 0"),
        (lambda: SseSpout("ws://localhost"), "Use the form http://"),
        (lambda: SseSpout(), "needs either url= or secret="),
        (lambda: WebSocketSpout("http://localhost"), "Use the form ws://"),
        (lambda: WebSocketSpout("ws://localhost", send={"at": object()}), "send is not JSON"),
        (lambda: WebSocketSpout("ws://localhost", heartbeat="ping", heartbeat_s=0), "heartbeat_s is 0"),
        (lambda: WebSocketSpout("ws://localhost", skip=[{}]), "skip has {}"),
    ],
)
def test_mistakes(make, problem):
    with pytest.raises(UsageError, match=problem):
        make()
