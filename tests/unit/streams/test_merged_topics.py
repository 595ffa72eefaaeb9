"""What a job needs when it reads a second topic: an order across both, and a deploy while sorted rows wait."""

import asyncio

import pytest

from rainband import InvalidTopology, drive_topology, run_topology
from rainband.sinks import PrintSink
from rainband.sources import KafkaSpout
from rainband.streams import Latest, StreamBuilder

START = 40 * 86_400


def read(builder, name, event_time="at"):
    spout = KafkaSpout(name, servers="127.0.0.1:1", outputs=["id", "card", "at"], event_time=event_time)
    return builder.source(spout, name=name)


def count(seen, payment):
    return seen + 1, {"id": payment["id"], "n": seen + 1}


def payments(numbers):
    return [[number, "ann", START + number] for number in numbers]


async def look_up(payment):
    await asyncio.sleep(0.05 * (payment["id"] % 3))
    return payment


def build_merged(**options):
    builder = StreamBuilder("risk")
    merged = read(builder, "web").map(look_up).merge(read(builder, "shop"))
    merged.key_by("card").map_with_state(count, 0, name="count", **options).write(PrintSink())
    return builder.create_topology()


def test_merged_topics_must_choose_their_order():
    with pytest.raises(InvalidTopology, match="To take them as they arrive, pass as_read=True"):
        run_topology(build_merged(), {"web": [], "shop": []})


@pytest.mark.slow
def test_as_read_keeps_the_order_of_each_topic():
    result = run_topology(build_merged(as_read=True), {"web": payments(range(20)), "shop": payments([50])}, burst=20)
    assert [row["id"] for row in result.written() if row["id"] < 50] == list(range(20))


def deduplicate(stream):
    return stream.key_by("id").first(ttl_s=3600, as_read=True, name="once")


EDITS = {
    "deduplication": lambda builder, web: deduplicate(web),
    "second topic": lambda builder, web: web.merge(read(builder, "shop")),
    "both": lambda builder, web: deduplicate(web.merge(read(builder, "shop"))),
    "deduplication of one": lambda builder, web: deduplicate(web).merge(read(builder, "shop")),
    "converted topic": lambda builder, web: web.merge(read(builder, "shop").map(dict)),
}


@pytest.mark.slow
@pytest.mark.parametrize("key", ["card", lambda payment: payment["card"]], ids=["field", "function"])
@pytest.mark.parametrize("edit", EDITS)
def test_a_sorted_step_gains_an_input_while_rows_wait(edit, key):
    def build(edit):
        builder = StreamBuilder("risk")
        rows = edit(builder, read(builder, "web"))
        rows.key_by(key).map_with_state(count, 0, lateness_s=5, name="count").write(PrintSink())
        return builder.create_topology()

    with drive_topology(build(lambda builder, web: web)) as job:
        job.send("web", *payments(range(10)))
        job.deploy(edited := build(EDITS[edit]))
        job.send("shop" if "shop" in edited.plan.components else "web", *payments([10]))
        job.send("web", *payments([11]))
        job.advance(300)
        assert job.written() == [{"id": number, "n": number + 1} for number in range(12)]


def test_a_side_input_needs_no_event_times():
    builder = StreamBuilder("risk")
    merged = read(builder, "web").merge(read(builder, "shop", event_time=None))
    merged.map(lambda payment, limit: limit, side=Latest(builder.source([7], name="limits"))).write(PrintSink())
    result = run_topology(builder.create_topology(), {"web": payments([1]), "shop": payments([2])})
    assert result.written() == [{"value": 7}] * 2
