"""The paces at which the rows of the sources `a` and `b` reach a job."""

import os
from collections.abc import Callable
from dataclasses import dataclass, replace

TICK_S = 8  # rows arrive only at multiples of this, so that the clock can skip the time between
TROUBLE_FROM = 32
TROUBLE_UNTIL = 104


def on_time(source, partition, second):
    return second


def at_once(source, partition, second):
    return 0


def held_back(sources, start, end):
    """The rows of these sources that arrive between `start` and `end` can be read only at the end."""
    return lambda source, partition, second: end if source in sources and start <= second < end else second


def return_apart(source, partition, second):
    """Both sources are held back, and `b` for one tick longer."""
    return held_back("ab", TROUBLE_FROM, TROUBLE_UNTIL + TICK_S * (source == "b"))(source, partition, second)


@dataclass(frozen=True, kw_only=True)
class Pace:
    """`schedule` gives the second from which a row can be read, for the second at which it would arrive live.

    From TROUBLE_FROM to TROUBLE_UNTIL, the sources or partitions `down` have the `fault`, or the job has the `event`.
    """

    schedule: Callable[[str, str, float], float] = on_time
    down: tuple[str, ...] = ()
    fault: str = ""  # "raises", "reports", "hangs" or "mute"
    event: str = ""  # "pause", "deploy" or "kill"
    spout: str = "source"  # a SourceSpout, or a user's "plain" or "async" spout
    b_opens_at: float = 0
    ends_early: str = ""  # the sources that finish with their last row
    refill_s: float = 0  # how much later than the job the producers reach a server that was down
    batch_rows: int = 1000
    slow_call_s: float = 0  # for each row, in a branch of the job
    workers: int = 1
    tool: str = ""  # "run_topology" or "driver"
    looks_idle: bool = False  # a source with a backlog cannot be told from one without rows
    all_idle: bool = False  # they look so at the same time, when only a result may make their backlog late


PACES = {
    "backlog": Pace(schedule=at_once, ends_early="ab"),
    "backlog-in-small-batches": Pace(schedule=at_once, spout="plain", batch_rows=7),
    "backlog-then-live": Pace(schedule=lambda source, partition, second: second - TROUBLE_UNTIL),
    "a-ahead": Pace(schedule=lambda source, partition, second: 0 if source == "a" else second / 6),
    "b-ahead-and-ends": Pace(schedule=lambda source, _, second: 0 if source == "b" else second / 6, ends_early="b"),
    "partition-ahead": Pace(schedule=lambda source, partition, second: 0 if partition == "p0" else second / 9),
    "b-ends-early": Pace(ends_early="b"),
    "b-lists-slowly": Pace(b_opens_at=TROUBLE_UNTIL),
    "b-opens-slowly": Pace(b_opens_at=TROUBLE_UNTIL, spout="async"),
    "back-pressure": Pace(schedule=at_once, slow_call_s=0.2, batch_rows=7),
    "paused": Pace(event="pause"),
    "paused-plain": Pace(event="pause", spout="plain"),
    "deployed": Pace(event="deploy"),
    "dead": Pace(event="kill"),
    "b-raises": Pace(down=("b",), fault="raises"),
    "b-raises-and-refills": Pace(down=("b",), fault="raises", refill_s=TICK_S),
    "both-raise-plain": Pace(down=("a", "b"), fault="raises", spout="plain"),
    "partition-raises": Pace(down=("a.p1",), fault="raises"),
    "b-reports": Pace(down=("b",), fault="reports"),
    "both-report-plain": Pace(down=("a", "b"), fault="reports", spout="plain"),
    "partition-reports": Pace(down=("a.p1",), fault="reports"),
    "run_topology": Pace(tool="run_topology"),
    "driver": Pace(tool="driver"),
    "b-starts-late": Pace(schedule=held_back("b", 0, TROUBLE_UNTIL), looks_idle=True),
    "b-hangs": Pace(down=("b",), fault="hangs", spout="async", looks_idle=True),
    "b-mute": Pace(down=("b",), fault="mute", looks_idle=True),
    "both-mute": Pace(down=("a", "b"), fault="mute", looks_idle=True, all_idle=True),
    "both-mute-return-apart": Pace(schedule=return_apart, looks_idle=True, all_idle=True),
    "partition-mute": Pace(down=("a.p1",), fault="mute", looks_idle=True),
    "b-mute-briefly": Pace(schedule=held_back("b", TROUBLE_FROM, TROUBLE_FROM + 40), looks_idle=True),
    "both-mute-briefly": Pace(
        schedule=held_back("ab", TROUBLE_FROM, TROUBLE_FROM + 48), looks_idle=True, all_idle=True
    ),
}
PACES |= {f"{name}-on-workers": replace(PACES[name], workers=2) for name in ("backlog", "dead", "partition-reports")}


def choose_paces(quick):
    """Return the names of the `quick` paces, or of all with RAINBAND_LONG."""
    return list(PACES) if os.environ.get("RAINBAND_LONG") else quick
