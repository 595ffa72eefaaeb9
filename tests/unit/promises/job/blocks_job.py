"""The topologies of blocks.zip and mirror.zip.

blocks.zip reads the orders of shop_job.py. It has long lists in open windows, in a join and in a `ListState`, the
blocks of sliding windows, `top`, state that changes in place, and collections. mirror.zip has a folder mirror.
"""

import hashlib
import shutil
import time
from collections import Counter, deque
from contextlib import chdir
from pathlib import Path

import shop_job as shop

import rainband as rb
from rainband.formats import Raw
from rainband.packaging.userfile import load_topology
from rainband.sinks import SqlSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

NAMES = ("blocks", "lists")
ITEMS = 150  # for each order


def digest(value):
    return hashlib.sha256(repr(value).encode()).hexdigest()


def items_of(order):
    return [{"name": order.name, "item": order.id * ITEMS + number} for number in range(ITEMS)]


def is_last_item(item):
    return item["item"] % ITEMS == ITEMS - 1


def count_orders(counts, order):
    counts[order.id % 2] += 1
    return counts, sorted(counts.items())


def blocks():
    builder = StreamBuilder("blocks", config=shop.CONFIG)
    orders = builder.source(shop.orders())
    items = orders.flat_map(items_of)
    keyed = items.key_by("name")
    last_items = items.filter(is_last_item).key_by("name")
    pairs = keyed.join(last_items, within_s=(-20, 20), lateness_s=0).map(repr).key_by(len)
    results = {
        "tumbling": keyed.window(rb.Tumbling(20), lateness_s=0).collect(),
        "sliding": keyed.window(rb.Sliding(24, 8), lateness_s=0).collect(name="sliding"),
        "sessions": keyed.window(rb.Sessions(5), lateness_s=0).collect(name="sessions"),
        "join": pairs.window(rb.Tumbling(500), lateness_s=0).count(),
        "top": keyed.window(rb.Tumbling(20), lateness_s=0).top(2),
        "in_place": orders.key_by("name").map_with_state(count_orders, start=Counter, in_place=True),
    }
    for name, stream in results.items():
        stream.map(digest, name=f"{name}-digest").write(SqlSink(f"blocks_{name}", secret="database"))
    return builder.create_topology()


def remember(latest, order_id):
    latest.append(order_id)
    return latest, list(latest)


class History(rb.StatefulBolt):
    outputs = ("id", "digest")
    items = rb.ListState()
    recent = rb.ListState(maxlen=400)
    latest = rb.InPlaceState(deque(), remember)

    def execute(self, order):
        for number in range(ITEMS):
            self.items.append((order["id"], number))
            self.recent.append(number * order["id"])
        latest = self.latest.apply(order["id"])
        self.emit([order["id"], digest((list(self.items), list(self.recent), latest))])


def lists():
    builder = rb.TopologyBuilder("lists", config=shop.CONFIG)
    builder.set_spout("orders", shop.orders())
    builder.set_bolt("history", History(), parallelism=2).fields_grouping("orders", ["name"])
    builder.set_bolt("table", SqlSink("lists_digests", secret="database")).global_grouping("history")
    return builder.create_topology()


class KeepChanges(rb.StatefulBolt):
    changes = rb.ListState()

    def execute(self, change):
        self.changes.append((change["op"], Path(change["path"]).name))


def mirror():
    builder = rb.TopologyBuilder("mirror", config=shop.CONFIG)
    builder.set_spout("files", FileSpout("documents", format=Raw(), follow=True, changes=True))
    builder.set_bolt("keep", KeepChanges()).global_grouping("files")
    return builder.create_topology()


def changes_of(running):
    return sorted(map(tuple, running.state("keep").get("changes", [])))


def write_blocks(work, target):
    sample = shop.begin_sample(work)
    with shop.cluster_of(sample, corrected="no") as client:
        for name in NAMES:
            client.submit(load_topology(__file__, name))
        shop.save(client, sample, NAMES)
    shop.finish_sample(sample, NAMES, target / "blocks")


def write_mirror(work, target):
    (work / "documents").mkdir()
    for name in "kept", "edited", "deleted":
        (work / "documents" / f"{name}.txt").write_text(name)
    time.sleep(5)  # until the files have settled
    with chdir(work), rb.LocalCluster() as cluster:
        running = cluster.submit(mirror())
        running.wait_until(lambda _: len(changes_of(running)) == 3, 90)
        running.savepoint("mirror.savepoint")
    shutil.make_archive(str(target / "mirror"), "zip", work)


def write_samples(work, target):
    for write in write_blocks, write_mirror:
        (folder := work / write.__name__).mkdir()
        write(folder, target)
