"""The dirt of a real stream: 1% unreadable rows, 1% that a step rejects, 0.2% late ones, and a service that fails now
and then. It runs on the virtual clock.

`add_dirty_job` builds a job of such rows. The fixture `background` runs a test twice: as it is written, and with that
job inside each of its topologies. The test's assertions about health and advice must hold both times.
"""

import asyncio

import pytest
from msgspec.structs import replace

from rainband import Bolt, ReliableSpout, Running, State, TopologyBuilder, Tumbling, WindowedBolt

BATCH = 100
ROUTINE_PAUSE_S = 30.0  # it has dead letters in every minute, and costs a long test little
TOLERANCE = {"topology.health.tolerance.percent": 5}
SOURCE, STEP, SERVICE, WINDOW = COMPONENTS = ("zz-source", "zz-step", "zz-service", "zz-window")

only_clean = pytest.mark.parametrize("background", ["clean"], indirect=True)
"""For a test that counts all rows of its topology, and so would count those of the background."""


class DirtySource(ReliableSpout):
    """Reads a batch at once, and another after each pause. Unless it `is_dirty`, all its rows are good."""

    outputs = ("n", "at", "fault")
    event_time = "at"
    max_retries = 1
    n = 0

    def __init__(self, is_dirty, pause_s):
        self.is_dirty = is_dirty
        self.pause_s = pause_s

    def open(self, context):
        self.context = context
        self.due = 0.0

    async def next_tuple(self):
        now = asyncio.get_running_loop().time()
        if now < self.due:
            await asyncio.sleep(min(1.0, self.due - now))  # a deploy waits for this call
            return
        self.due = now + self.pause_s
        for n in range(self.n, self.n + BATCH):
            fault = choose_fault(n) if self.is_dirty else ""
            if fault == "unreadable":
                self.context.dead_letter([f"{{{n}"], f"line {n} is not JSON", fields=["raw"])
                self.context.report_error(ValueError(f"line {n} is not JSON"))
            else:
                at = n / 50 - (600 if fault == "late" else 0)
                self.emit([n, at, fault], message_id=n)
        self.n += BATCH

    def position(self):
        return self.n

    def seek(self, position):
        self.n = position


def choose_fault(n):
    if n % 500 == 150:
        return "late"
    return {7: "unreadable", 13: "rejected", 41: "flaky"}.get(n % 100, "")


class PickyStep(Bolt):
    """`bug` is called for each row that it does not reject."""

    outputs = DirtySource.outputs
    gives_up_on = (ValueError,)

    def __init__(self, bug):
        self.bug = bug

    def prepare(self, context):
        self.context = context

    def execute(self, tup):
        if tup["fault"] == "rejected":
            raise ValueError(f"order {tup['n']} has no price")
        if self.bug is not None:
            self.bug(self, tup)
        self.emit(tup.values)


class FlakyService(Bolt):
    """Some calls fail once."""

    outputs = DirtySource.outputs

    def prepare(self, context):
        self.failed = set()

    def execute(self, tup):
        if tup["fault"] == "flaky" and tup["n"] not in self.failed:
            self.failed.add(tup["n"])
            raise ConnectionResetError("the service hung up")
        self.emit(tup.values)


class Totals(WindowedBolt):
    window = Tumbling(10)
    lateness_s = 0
    rows = State(0)

    def execute(self, tup):
        self.rows += 1

    def execute_window(self, window):
        pass


def add_dirty_job(builder, *, is_dirty=True, bug=None, has_state=True, config=TOLERANCE, pause_s=2.0):
    """Add the COMPONENTS. Without state, there is no window, and so no row is late."""
    builder.set_spout(SOURCE, DirtySource(is_dirty, pause_s), config=config)
    builder.set_bolt(STEP, PickyStep(bug), config=config).shuffle_grouping(SOURCE)
    builder.set_bolt(SERVICE, FlakyService(), config=config).shuffle_grouping(STEP)
    if has_state:
        builder.set_bolt(WINDOW, Totals(), config=config).global_grouping(SERVICE)


def list_own_errors(running):
    return [error for error in running.errors() if error.component not in COMPONENTS]


def without_routine(now):
    """Return the statistics without the background's totals and its harmless findings. Any other finding stays."""
    findings = [
        finding
        for finding in now.health.findings
        if finding.component not in COMPONENTS
        or finding.verdict != "healthy"
        or finding.blames_deploy
        or "rollback" in finding.cure
    ]
    added = [now.components[name] for name in COMPONENTS if name in now.components]
    return replace(
        now,
        health=replace(now.health, findings=tuple(findings)),
        components={name: component for name, component in now.components.items() if name not in COMPONENTS},
        dead_letters=now.dead_letters - sum(component.dead_letters for component in added),
        late=now.late - sum(component.late for component in added),
    )


def without_routine_letters(stored):
    """Return the stored dead letters without the background's. It must have been asked for all, or for their groups."""
    letters = tuple([letter for letter in stored.letters if letter.component not in COMPONENTS])
    groups = tuple([group for group in stored.groups if group.component not in COMPONENTS])
    kept = sum(group.count for group in groups) if stored.groups else len(letters)
    return replace(stored, letters=letters, groups=groups, kept=kept)


@pytest.fixture(params=["clean", pytest.param("dirty", marks=pytest.mark.slow)])
def background(request):
    """Whether the test's topologies have the dirty job in them."""
    if request.param == "clean":
        yield False
        return
    create_topology = TopologyBuilder.create_topology
    statistics = Running.statistics
    dead_letters = Running.dead_letters

    def create_with_background(builder, *arguments, **options):
        plan = create_topology(builder, *arguments, **options).plan
        if SOURCE not in plan.components:
            add_dirty_job(builder, has_state=plan.has_state, pause_s=ROUTINE_PAUSE_S)
        return create_topology(builder, *arguments, **options)

    def list_own_letters(running, *arguments, **options):
        return without_routine_letters(dead_letters(running, *arguments, **options))

    with pytest.MonkeyPatch.context() as patches:  # the fixture `monkeypatch` would then outlast the test's cluster
        patches.setattr(TopologyBuilder, "create_topology", create_with_background)
        patches.setattr(Running, "statistics", lambda running: without_routine(statistics(running)))
        patches.setattr(Running, "dead_letters", list_own_letters)
        yield True
