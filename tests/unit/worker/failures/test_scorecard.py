"""How well a stateful topology tells bad rows from outages, in virtual time.

Each situation has a source, a bolt that may raise, and a stateful bolt that needs its results in order. Its bounds:

    lost    dead letters that would succeed once the service or the code is repaired
    delay   the longest time in seconds from the arrival of a good row to its result
    left    rows that still wait at the end

An undecidable situation looks exactly like one that needs the opposite treatment, so it pins the side of the default.
"""

import asyncio
import json
from dataclasses import dataclass, field
from math import inf
from types import SimpleNamespace

import pytest

from kit.timed_rows import CONFIG, backlog, now, timed_cluster, timed_rows, trickle
from rainband import Bolt, State, StatefulBolt, TopologyBuilder
from rainband.streams import StreamBuilder

RUN = SimpleNamespace()


class StatusError(Exception):
    status = 503


def value(n):
    float("")


def none(n):
    float(None)


def mixed(n):
    float("" if n % 1000 < 500 else None)


def missing(n):
    {}["price"]


def html(n):
    json.loads("<html>502 Bad Gateway</html>")


def refused(n):
    raise ConnectionError("connection refused")


def timeout(n):
    raise TimeoutError("no answer")


def http_503(n):
    raise StatusError("Service Unavailable")


def wrapped(n):
    raise ValueError("no price") from ConnectionError("connection refused")


def odd(n):
    raise RuntimeError("no price")


def during(start, end):
    return lambda n, now, task: start <= now < end


def staggered(n, now, task):
    return 8 + task <= now < 32 + task


@dataclass
class Situation:
    """Row n comes at `arrivals[n]`, with the key n % `keys`. It raises if it is `bad`, or while `down`."""

    name: str
    kind: str
    arrivals: list
    error: object
    lost: int
    delay: float
    left: int = 0
    bad: object = lambda n: False
    down: object = lambda n, now, task: False
    keys: int = 0
    tasks: int = 1
    call_s: object = lambda n: 0
    options: dict = field(default_factory=dict)
    until: int = 100


S = Situation
BURST = backlog(20) + backlog(300, 5) + trickle(0.5, 40, 6)
SITUATIONS = [
    S("bad: lone row", "plain", trickle(1, 10), missing, 0, 5, bad=lambda n: n == 3),
    S("bad: lone timeout, only key", "state", trickle(10, 5), timeout, 0, 5, bad=lambda n: n == 9, keys=1),
    S("bad: every fifth", "async", trickle(20, 15), missing, 0, 5, bad=lambda n: n % 5 == 0),
    S("bad: every seventh, 3 keys", "state", trickle(30, 20), value, 0, 10, bad=lambda n: n % 7 == 6, keys=3),
    S("bad: two kinds in a backlog", "plain", backlog(25_000), mixed, 0, 10, bad=lambda n: n % 500 == 100),
    S("bad: 19 of 20 in a backlog", "plain", backlog(2500), value, 0, 10, bad=lambda n: n % 20),
    S("bad: burst of 300", "plain", BURST, value, 0, 20, bad=lambda n: 20 <= n < 320),
    S("bad: burst of 300, KeyError", "async", BURST, missing, 0, 20, bad=lambda n: 20 <= n < 320),
    S("bad: burst of 50, only key", "state", backlog(300), value, 0, 10, bad=lambda n: 100 <= n < 150, keys=1),
    S("bad: the last 50", "plain", backlog(500), value, 0, 5, bad=lambda n: n == 5 or n >= 450),
    S("bad: one key", "state", trickle(50, 20), missing, 0, 2, bad=lambda n: n % 5 == 0, keys=5),
    S("bad: one key, backlog", "thread", backlog(300), missing, 0, 20, bad=lambda n: n % 3 == 0, keys=3),
    S("bad: 15 of 150 keys, backlog", "state", backlog(3000), odd, 0, 2, bad=lambda n: n % 10 == 0, keys=150),
    S("bad: key alone in its task", "state", trickle(20, 20), odd, 0, 2, bad=lambda n: n % 2, keys=2, tasks=8),
    S("dead URL: no key", "async", trickle(20, 20), refused, 0, 5, bad=lambda n: n % 10 == 0),
    S("dead URL: a key, others flaky", "plain", trickle(200, 12), refused, 0, 2, bad=lambda n: n % 5 == 0, keys=5,
      down=lambda n, now, task: n % 701 == 0 and now < n / 200 + 0.6),
    S("dead URL: slow timeouts", "async", backlog(100), timeout, 0, 30, bad=lambda n: n % 5 == 0 or n > 96,
      call_s=lambda n: 2 * (n % 5 == 0)),
    S("deploy: backlog, TypeError", "plain", backlog(500), none, 0, 55, down=during(0, 40)),
    S("deploy: trickle, 3 keys", "state", trickle(3, 40), value, 10, 55, down=during(0, 40), keys=3),
    S("schema: renamed field", "state", trickle(20, 40), missing, 0, 50, down=during(5, 40), keys=20),
    S("schema: changed type", "plain", trickle(50, 10), value, 0, 50, down=during(5, 40)),
    S("outage: refused, trickle", "plain", trickle(1, 45), refused, 10, 50, down=during(5, 40)),
    S("outage: 503", "async", trickle(10, 45), http_503, 0, 50, down=during(5, 40)),
    S("outage: JSONDecodeError", "plain", trickle(1, 45), html, 10, 50, down=during(5, 40)),
    S("outage: wrapped in ValueError", "plain", trickle(5, 45), wrapped, 0, 50, down=during(5, 40)),
    S("outage: KeyError, 3 keys", "plain", trickle(15, 45), missing, 10, 50, down=during(5, 40), keys=3),
    S("outage: flapping", "state", trickle(20, 50), refused, 0, 30,
      down=lambda n, now, task: now < 50 and now % 12 > 3, keys=20),
    S("outage: flapping, backlog", "async", backlog(400), refused, 0, 75, call_s=lambda n: 0.5,
      down=lambda n, now, task: now < 55 and not 14 <= now < 15, options={"max_in_flight": 50}),
    S("outage: stray successes", "plain", trickle(5, 60), html, 0, 70,
      down=lambda n, now, task: 5 <= now < 60 and n % 50),
    S("outage: behind a filter", "filter", trickle(20, 35), refused, 0, 40, down=during(5, 30)),
    S("outage: one task first", "plain", trickle(40, 40), refused, 20, 45, keys=4, tasks=2,
      down=lambda n, now, task: 5 + 2 * task <= now < 35),
    S("outage: one task only", "plain", trickle(40, 30), refused, 0, 40, keys=40, tasks=2,
      down=lambda n, now, task: task == 0 and 5 <= now < 30),
    S("outage: among bad rows", "plain", trickle(30, 40), lambda n: (missing if n % 3 else value)(n), 10, 45, keys=8,
      bad=lambda n: n % 3 == 0, down=during(8, 35)),
    S("undecidable outage: TypeError, trickle", "plain", trickle(5, 45), none, 100, 50, down=during(5, 40)),
    S("settled: TypeError, trickle, with waits_out", "plain", trickle(5, 45), none, 0, 50, down=during(5, 40),
      options={"waits_out": (TypeError,)}),
    S("undecidable outage: half are cache hits", "async", trickle(10, 30), refused, 100, 35,
      down=lambda n, now, task: n % 2 and 5 <= now < 25),
    S("settled: cache hits, with waits_out", "async", trickle(10, 30), refused, 0, 35,
      down=lambda n, now, task: n % 2 and 5 <= now < 25,
      options={"waits_out": (ConnectionError,)}),
    S("undecidable outage: a key recovers last", "plain", trickle(30, 40), refused, 300, 40, keys=3, tasks=4,
      down=staggered),
    S("settled: a key recovers last, with waits_out", "plain", trickle(30, 40), refused, 0, 40, keys=3, tasks=4,
      down=staggered,
      options={"waits_out": (ConnectionError,)}),
    S("undecidable bad: the last 50, KeyError", "plain", backlog(500), missing, 0, 5, left=50,
      bad=lambda n: n == 5 or n >= 450, until=30),
    S("settled: the last 50, with gives_up_on", "plain", backlog(500), missing, 0, 2, bad=lambda n: n == 5 or n >= 450,
      until=30,
      options={"gives_up_on": (KeyError,)}),
    S("undecidable bad: 25 KeyErrors, 3 keys", "state", trickle(5, 20), missing, 0, inf, left=80,
      bad=lambda n: 20 <= n < 45, keys=3, until=60),
    S("settled: 25 KeyErrors, with gives_up_on", "state", trickle(5, 20), missing, 0, 2, bad=lambda n: 20 <= n < 45,
      keys=3, until=60,
      options={"gives_up_on": (KeyError,)}),
]  # fmt: skip


def call(n, task=0):
    if RUN.situation.bad(n) or RUN.situation.down(n, now(), task):
        RUN.situation.error(n)
    return n


def arrived(n):
    RUN.delays[n] = now() - RUN.situation.arrivals[n]


class Work:
    outputs = ("n",)

    def prepare(self, context):
        self.index = context.task_index

    def execute(self, tup):
        self.emit([call(tup["n"], self.index)])


class Plain(Work, Bolt):
    pass


class Stateful(Work, StatefulBolt):
    unused = State(0)


class Blocking(Stateful):
    blocking = True


class Async(Work, Bolt):
    async def execute(self, tup):
        if seconds := RUN.situation.call_s(tup["n"]):
            await asyncio.sleep(seconds)
        Work.execute(self, tup)


class Results(StatefulBolt):
    unused = State(0)

    def execute(self, tup):
        arrived(tup["n"])


class Letters(Bolt):
    def execute(self, tup):
        values = tup["values"]
        RUN.letters.add(values["n"] if isinstance(values, dict) else values[0])


def is_wanted(row):
    return row["n"] % 4 == 0 or arrived(row["n"])


def topology(situation):
    rows = timed_rows(situation.arrivals, situation.keys or 1)
    if situation.kind == "filter":
        builder = StreamBuilder("job", CONFIG)
        results = builder.source(rows).filter(is_wanted).map(lambda row: call(row["n"]))
        results.key_by(bool).map_with_state(lambda state, n: (state, arrived(n)), start=0)
        return builder.create_topology()
    bolt = {"plain": Plain, "state": Stateful, "thread": Blocking, "async": Async}[situation.kind]()
    vars(bolt).update(situation.options)
    builder = TopologyBuilder("job", CONFIG)
    builder.set_spout("rows", rows)
    work = builder.set_bolt("work", bolt, situation.tasks)
    work.fields_grouping("rows", ["key"]) if situation.keys else work.shuffle_grouping("rows")
    builder.set_bolt("results", Results()).global_grouping("work")
    builder.set_bolt("letters", Letters()).shuffle_grouping("work", stream="dead_letters")
    return builder.create_topology()


@pytest.mark.slow
@pytest.mark.parametrize("situation", SITUATIONS, ids=lambda situation: situation.name)
def test_it_stays_within_its_bounds(situation):
    rows = len(situation.arrivals)
    vars(RUN).update(situation=situation, delays={}, letters=set())
    with timed_cluster() as cluster:
        cluster.submit(topology(situation))
        while now() < situation.until and len(RUN.delays) + len(RUN.letters) < rows:
            cluster.advance(1)
        good = {n for n in range(rows) if not situation.bad(n)}
        assert len(good & RUN.letters) <= situation.lost
        assert max(RUN.delays.get(n, inf) for n in good - RUN.letters) <= situation.delay
        assert rows - len(RUN.delays) - len(RUN.letters) <= situation.left
