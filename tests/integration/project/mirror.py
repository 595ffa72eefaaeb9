"""Mirrors the table `notes` into `copy`."""

from rainband import Topology, TopologyBuilder
from rainband.sinks import SqlSink
from rainband.sources import PostgresChanges


def topology(url: str) -> Topology:
    builder = TopologyBuilder("mirror")
    builder.set_spout("notes", PostgresChanges("notes", url=url, outputs=["id"]))
    builder.set_bolt("copy", SqlSink("copy", url=url, key=["id"], delete_if={"op": "delete"})).global_grouping("notes")
    return builder.create_topology()
