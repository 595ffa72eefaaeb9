"""A job that serves functions, with holds of each kind. It uses only names of the previous release."""

from rainband import MapState, State, StatefulBolt
from rainband.drpc import serve
from rainband.sinks import FileSink
from rainband.sources import FileSpout
from rainband.streams import StreamBuilder

HOUR = 3600


class Show(StatefulBolt):
    lateness_s = 0
    seats = State(0)
    with_ttl = MapState(ttl_s=HOUR)
    with_timer = MapState()

    def execute(self, payment):
        self.with_ttl.pop(payment["id"], None)

    @serve(once="id")
    def reserve(self, request):
        self.seats += 1
        if request["hold"] == "ttl":
            self.with_ttl[request["id"]] = self.seats
        else:
            self.with_timer[request["id"]] = self.seats
            set_timer = self.set_real_timer if request["hold"] == "real timer" else self.set_timer
            set_timer(self.real_time() + request["seconds"], request["id"])
        return self.seats

    @serve
    def holds(self, request):
        return sorted([*self.with_ttl, *self.with_timer])

    def on_timer(self, at, name):
        del self.with_timer[name]

    def on_real_timer(self, at, name):
        del self.with_timer[name]


def count_visit(visits, visit):
    return visits + 1, visits + 1


def recent(request):
    return request["visits"]


def topology(folder: str, server: str):
    builder = StreamBuilder("tickets", {"topology.drpc.servers": [server], "topology.spout.wait.ms": 50})
    payments = FileSpout(f"{folder}/payments.jsonl", outputs=["show", "id", "at"], event_time="at", follow=True)
    payments.idle_s = 1
    builder.set_spout("payments", payments)
    builder.set_bolt("show", Show()).fields_grouping("payments", ["show"])

    spout = FileSpout(f"{folder}/visits.jsonl", outputs=["show", "at"], event_time="at", follow=True)
    spout.idle_s = HOUR
    visits = builder.source(spout, name="visits").key_by("show")
    visits.map_with_state(count_visit, 0, serves=[serve(count_visit, name="visit", once="id")], name="count")
    ranges = visits.rolling({60: {"visits": "count"}}, lateness_s=5, serves=[serve(recent)], name="recent")
    ranges.write(FileSink(f"{folder}/out"), name="out")
    return builder.create_topology()
