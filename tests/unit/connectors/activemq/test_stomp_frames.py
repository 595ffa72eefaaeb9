"""How a STOMP broker's bytes become frames, and when a queue counts as exclusive."""

import pytest

from rainband.connectors.activemq.frames import FrameSplitter
from rainband.connectors.activemq.starvation import StarvationWatch

CLASSIC = b"CONNECTED\nserver:ActiveMQ/6.1.7\n\n"
ARTEMIS = b"CONNECTED\nserver:ActiveMQ-Artemis/2.42.0\n\n"


def split(data, size):
    splitter = FrameSplitter()
    frames = []
    for start in range(0, len(data), size):
        splitter.add(data[start : start + size])
        frames += iter(splitter.take, None)
    return frames


@pytest.mark.parametrize("size", [1, 2, 7, 1000])
@pytest.mark.parametrize("separator", [b"\0\n", b"\0\n\n\n", b"\0\n\r\n\r\n"])
def test_heartbeats_and_nuls_do_not_end_a_frame(size, separator):
    frames = [
        CLASSIC,
        b"MESSAGE\nid:1\n\nbefore\0after\0",
        b"MESSAGE\nnote:a\0b\nid:2\n\n\n\ntext",
        b"MESSAGE\ncontent-length:11\n\n\0\nMESSAGE\n\0",
        b"RECEIPT\nreceipt-id:3\n\n",
        b"MESSAGE\nid:4\n\n",
    ]
    assert split(b"\n\n" + separator.join(frames) + separator, size) == frames


@pytest.mark.parametrize("size", [1, 1000])
def test_other_brokers_need_no_newline_after_a_frame(size):
    frames = [ARTEMIS, b"MESSAGE\r\nid:1\r\n\r\ntext", b"MESSAGE\nid:2\n\n"]
    assert split(b"\0".join(frames) + b"\0", size) == frames


def test_a_text_that_was_cut_short_is_reported():
    message = b"MESSAGE\nid:1\n\nbefore\0\nafter"
    data = CLASSIC + b"\0\n" + message + b"\0\n"
    assert split(data, 1000) == [CLASSIC, message]
    with pytest.raises(ValueError, match="not a STOMP frame"):
        split(data, 1)


def test_only_a_message_that_stays_first_is_stuck():
    watch = StarvationWatch(now=0)
    assert [watch.note_look(first, now=0) for first in ("", "", "a", "b", "c", "c")] == [False] * 5 + [True]
