"""Streams that wait for a table, or for a value that all tasks share."""

from operator import attrgetter

from kit.any_clock.inputs import Job, Row, first_item, numbers, window_count
from kit.any_clock.models import (
    count_windows,
    looked_up,
    model_asof,
    model_last_window,
    model_latest,
    model_totals,
    newest,
    totals,
)
from rainband import Tumbling
from rainband.streams import Latest


def with_value(pair):
    return pair.left.n, pair.right and pair.right[1]


def look_up_values(run, table, method="latest_join"):
    return getattr(run.keyed("a"), method)(table.key_by(first_item), name="join").map(with_value)


def look_up_rows(run, table):
    return run.keyed("a").latest_join(table.key_by("k"), name="join").map(numbers)


def sums(run, **options):
    return run.keyed("b").sum("n", name="sums", **options)


def joined_table(run):
    pairs = run.keyed("b").latest_join(run.keyed("c"), name="first-join")
    return pairs.map(lambda pair: (pair.left.k, pair.right and pair.right.n))


def look_up_twice(run):
    once = run.keyed("a").latest_join(run.keyed("b"), name="once").key_by(lambda pair: pair.left.k)
    return once.latest_join(run.keyed("c"), name="twice").map(
        lambda pair: (*numbers(pair.left), pair.right and pair.right.n)
    )


def merged_table(run):
    even = run.source("b").filter(lambda row: row.k % 2 == 0, name="even")
    return even.merge(run.source("c").filter(lambda row: row.k % 2 == 1, name="odd"))


def share_of_total(run):
    rows = run.source("a")
    table = rows.key_by("k").sum("n", name="sums").final().key_by(first_item)
    return rows.key_by("k").latest_join(table, name="join").map(with_value)


def with_side(run, side):
    return run.source("a").map(lambda row, value: (row.n, value), side=side, parallelism=run.workers, name="with-side")


def grand_total(run):
    return run.source("b").key_by(lambda row: 0).sum("n", name="total").final()


JOBS = {
    "latest_join": Job(lambda run: look_up_rows(run, run.source("b")), model_latest),
    "asof_join_static": Job(lambda run: run.keyed("a").asof_join(run.keyed("b")).map(numbers), model_latest),
    "asof_join": Job(
        lambda run: run.keyed("a", True).asof_join(run.keyed("b", True), lateness_s=0).map(numbers), model_asof
    ),
    "table_of_final_totals": Job(lambda run: look_up_values(run, sums(run).final()), model_totals),
    "table_of_running_totals": Job(lambda run: look_up_values(run, sums(run)), model_totals),
    "table_of_combined_totals": Job(lambda run: look_up_values(run, sums(run, updates="latest")), model_totals),
    "table_of_windows": Job(
        lambda run: look_up_values(run, run.keyed("b", True).window(Tumbling(60), lateness_s=0).count()),
        model_last_window,
    ),
    "table_of_batches": Job(lambda run: look_up_rows(run, run.source("b").map_batches(list, wait_s=0.2)), model_latest),
    "table_enriched": Job(
        lambda run: look_up_rows(
            run, run.source("b").enrich(lambda keys: dict.fromkeys(keys, 1), on="k").map(attrgetter("left"))
        ),
        model_latest,
    ),
    "table_sorted": Job(
        lambda run: look_up_rows(run, run.keyed("b", True).first(lateness_s=5)),
        lambda a, b, c: model_latest(a, b[::-1], c),
    ),
    "table_from_a_join": Job(
        lambda run: look_up_values(run, joined_table(run)),
        lambda a, b, c: looked_up(a, {row.k: newest(c).get(row.k) for row in b}),
    ),
    "table_merged": Job(
        lambda run: look_up_rows(run, merged_table(run)),
        lambda a, b, c: looked_up(a, newest([row for row in b if row.k % 2 == 0] + [row for row in c if row.k % 2])),
    ),
    "two_tables": Job(
        look_up_twice,
        lambda a, b, c: [(*pair, newest(c).get(row.k)) for row, pair in zip(a, model_latest(a, b, c), strict=True)],
    ),
    "table_join_then_window": Job(
        lambda run: (
            run.keyed("a", True)
            .latest_join(run.keyed("b"))
            .key_by(lambda pair: pair.right is None)
            .window(Tumbling(60), lateness_s=0)
            .count()
            .map(window_count)
        ),
        lambda a, b, c: count_windows([Row(row.k not in newest(b), 0, row.t) for row in a], 60, 60),
    ),
    "table_of_its_own_totals": Job(share_of_total, lambda a, b, c: looked_up(a, totals(a))),
    "side_from_files": Job(
        lambda run: with_side(run, Latest(run.source("b", kind="files"), load=attrgetter("n"))),
        lambda a, b, c: [(row.n, b[-1].n) for row in a],
    ),
    "side_of_a_final_total": Job(
        lambda run: with_side(run, Latest(grand_total(run), load=lambda pair: pair[1])),
        lambda a, b, c: [(row.n, sum(other.n for other in b)) for row in a],
    ),
}
