"""A letter belongs to the key of its row, also if it is made outside a call."""

from rainband import drive_topology
from rainband.sources import IterableSpout
from rainband.streams import StreamBuilder


def count_rows(count, row):
    return count + 1, count


def test_deleting_a_key_deletes_only_its_own_late_rows():
    builder = StreamBuilder("job")
    rows = builder.source(IterableSpout([], outputs=["user", "at"]), name="rows", event_time="at")
    rows.key_by("user").map_with_state(count_rows, 0, lateness_s=0, name="count").print()
    with drive_topology(builder.create_topology(), raise_errors=False) as job:
        job.send("rows", ["ann", 100], ["ann", 200], ["ben", 10], ["cy", 20])
        job.delete_state("count", "ann")
        job.delete_state("count", "cy")
        assert [letter.time for letter in job.dead_letters(late=True).letters] == [10]
