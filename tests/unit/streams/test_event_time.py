"""`source(event_time=f)`, and the functions of spouts, get the element that `map` gets."""

import json
from dataclasses import dataclass

import pytest

from rainband import InvalidTopology, ReliableSpout, UsageError
from rainband.formats import Lines, Raw
from rainband.sources import FileSpout, IterableSpout, PushSource
from rainband.streams import StreamBuilder, run_stream
from rainband.windows import Tumbling


@dataclass
class Edit:
    at: int


class Edits(ReliableSpout):
    outputs = ("at",)

    def next_tuple(self):
        self.emit(["65"], message_id=0)
        self.finish()


def minute_after(edit):
    return edit.at + 60


def pushed(**options):
    source = PushSource(**options)
    source.put({"at": "65"})
    source.end()
    return source


def starts(stream, sources=None):
    return [window.start for window in run_stream(stream.window(Tumbling(60), lateness_s=0).count(), sources)]


ROWS = [{"at": "65"}]
SOURCES = {
    "list": lambda: (ROWS, {"of": Edit, "event_time": minute_after}),
    "own spout": lambda: (Edits(), {"of": Edit, "event_time": minute_after}),
    "both to source": lambda: (IterableSpout(ROWS), {"of": Edit, "event_time": minute_after}),
    "model to source": lambda: (IterableSpout(ROWS, event_time=minute_after), {"of": Edit}),
    "function to source": lambda: (IterableSpout(ROWS, of=Edit, event_time="at"), {"event_time": minute_after}),
    "pushed": lambda: (pushed(), {"of": Edit, "event_time": minute_after}),
}


@pytest.mark.parametrize("kind", SOURCES)
def test_the_function_gets_the_model(kind):
    source, options = SOURCES[kind]()
    edits = StreamBuilder("edits").source(source, name="edits", **options)
    assert starts(edits) == [120]
    assert starts(edits, {"edits": [Edit(200)]}) == [240]


def test_a_line_is_parsed_and_the_spout_stays_as_it_was(tmp_path):
    (tmp_path / "log").write_text('{"meta": {"dt": "1970-01-01T00:02:05Z"}}\n')
    spout = FileSpout(tmp_path / "log", format=Lines())
    lines = StreamBuilder("edits").source(spout, event_time=lambda row: json.loads(row[0])["meta"]["dt"])
    assert starts(lines) == [120]
    assert spout.event_time is None


def test_source_also_takes_a_field_unless_the_spout_can_have_no_times(tmp_path):
    assert starts(StreamBuilder("edits").source(pushed(), event_time="at")) == [60]
    changes = FileSpout(tmp_path / "*", format=Raw(), changes=True, follow=True)
    with pytest.raises(UsageError, match="changes have no event time"):
        StreamBuilder("edits").source(changes, event_time=len)


def test_a_function_with_an_optional_parameter_gets_the_element_of_a_spout():
    stream = StreamBuilder("edits").source(IterableSpout(ROWS), event_time=lambda row, field="at": int(row[field]))
    assert starts(stream) == [60]


def test_an_async_function_is_refused():
    async def time_of(edit):
        return edit["at"]

    with pytest.raises(InvalidTopology, match="event_time cannot be async"):
        StreamBuilder("edits").source([{"at": 1}], event_time=time_of)

    builder = StreamBuilder("edits")
    spout = Edits()
    spout.event_time = time_of
    with pytest.raises(InvalidTopology, match="event_time cannot be async"):
        run_stream(builder.source(spout))
