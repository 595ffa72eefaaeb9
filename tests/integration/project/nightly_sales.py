"""Counts the sales of each shop per minute, and appends the counts to files. Its source is Kafka or a Delta table."""

from rainband import Tumbling
from rainband.sinks import FileSink
from rainband.sources import DeltaSpout, KafkaSpout
from rainband.streams import StreamBuilder


def topology(args):
    output, place, *servers = args
    options = {"outputs": ["shop", "at"], "event_time": "at"}
    if servers:
        spout = KafkaSpout(place, servers=servers[0], group=place, **options)
    else:
        spout = DeltaSpout(place, catch_up=True, **options)
    builder = StreamBuilder("sales")
    sales = builder.source(spout, name="sales", parallelism=2 if servers else 1)
    counts = sales.key_by("shop").window(Tumbling(60), lateness_s=0).count(name="minutes", parallelism=2)
    counts.write(FileSink(output), name="files")
    return builder.create_topology()
