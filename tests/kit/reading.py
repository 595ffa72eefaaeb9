"""Runs a source under a bolt that keeps its rows, in virtual time."""

from rainband import Bolt, ListState, StatefulBolt, TopologyBuilder, complete_topology


class Keep(StatefulBolt):
    rows = ListState()

    def execute(self, tup):
        self.rows.append(tup.values)


class WriteIds(Bolt):
    def __init__(self, path):
        self.path = path

    def execute(self, tup):
        with self.path.open("a") as file:
            file.write(f"{tup[0]}\n")


def keeping(spout, tasks=1, config=None, bolt=None):
    builder = TopologyBuilder("reading", config={"topology.checkpoint.interval.secs": 0.2, **(config or {})})
    builder.set_spout("rows", spout, parallelism=tasks)
    builder.set_bolt("keep", bolt or Keep()).global_grouping("rows")
    return builder.create_topology()


def kept(running):
    return list(running.state("keep").get("rows", []))


def read(spout, **how):
    """Its rows, and the raw record and the reason of each dead letter."""
    done = complete_topology(keeping(spout, **how))
    return done.emitted("rows"), [(letter[2][0], letter[4]) for letter in done.emitted("rows", "dead_letters")]
