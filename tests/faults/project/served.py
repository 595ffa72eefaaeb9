"""Cards that count the payments of a stream and the changes of calls in one state."""

from rainband.drpc import serve
from rainband.sources import GeneratedSpout
from rainband.streams import StreamBuilder

CARDS = ["ann", "ben", "cy", "dee"]


def add(state, payment):
    return {**state, "rows": state["rows"] + 1}, None


def change(state, request):
    return {**state, "calls": state["calls"] + 1}, state["calls"] + 1


def read(state, request):
    return {**state, "calls": -1}, state["calls"]


def topology(*servers):
    builder = StreamBuilder("served", {"topology.drpc.servers": list(servers), "topology.workers": 2})
    payments = builder.source(GeneratedSpout(outputs=["card"], choices={"card": CARDS}, rate=100), name="payments")
    serves = [serve(change, once="id"), serve(read)]
    payments.key_by("card").map_with_state(add, {"rows": 0, "calls": 0}, serves=serves, name="card", parallelism=3)
    return builder.create_topology()
