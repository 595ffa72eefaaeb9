"""The job on Quix Streams, with its default guarantee unless a fourth argument names another."""

import sys

from quixstreams import Application, State


def add(order: dict, state: State) -> dict:
    total = state.get("cents", 0) + order["cents"]
    state.set("cents", total)
    return {"customer": order["customer"], "cents": total}


servers, source, results, *chosen = sys.argv[1:]
guarantee = chosen[0] if chosen else "at-least-once"
app = Application(servers, consumer_group=results, auto_offset_reset="earliest", processing_guarantee=guarantee)
totals = app.dataframe(app.topic(source, key_deserializer="str")).apply(add, stateful=True)
totals.to_topic(app.topic(results, key_serializer="str"))
app.run()
