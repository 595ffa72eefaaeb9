"""A small script as a new user writes it. Its cost is nearly all startup."""

from rainband.sinks import FileSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

builder = StreamBuilder("script")
wanted = builder.source(FileSpout("events.jsonl")).filter(lambda event: event["kind"] != "cart")
summaries = wanted.map(lambda event: {"id": event["id"], "item": event["item"].upper(), "cents": event["cents"]})
summaries.write(FileSink("out"))
builder.run()
