"""Following the advice after a bad deploy leaves every window right."""

import asyncio
import json
import re
from types import SimpleNamespace

import pytest

from rainband import Bolt, LocalCluster, ReliableSpout, Sink, State, TopologyBuilder, Tumbling, WindowedBolt
from rainband.cli.commands.dead_letters import list_letters, replay_letters
from rainband.cli.submitting.deploy_checks import point_to_rollback
from rainband.nimbus.deploys.caused_letters import find_caused_letters
from rainband.nimbus.deploys.window_repair import advise_repair, find_blame
from rainband.records.heartbeats import ErrorRecord, TaskCount
from rainband.records.tallies import Tally
from rainband.runtime.health.new_errors import Blame, Deploy, fingerprints_of
from rainband.sinks import PrintSink
from rainband.topology.traits.source_traits import SourceTraits
from rainband.topology.traits.spout_abilities import SourceAbility

PER_S = 12
VIEWS = {}
COMMAND = re.compile(r"rainband rollback ads --with-state --to (\d+)")


class Feed(ReliableSpout):
    outputs = ("n", "at")
    event_time = "at"
    n = 0

    async def next_tuple(self):
        await asyncio.sleep(1 / PER_S)
        self.emit([self.n, self.n / PER_S], message_id=self.n)
        self.n += 1


class Log(Feed):
    def position(self):
        return self.n

    def seek(self, position):
        self.n = position


class Slot(Log, SourceAbility):
    def _describe_source(self):
        return SourceTraits(forgets_committed=True)


class Undated(Log):
    event_time = None


class Parse(Bolt):
    outputs = ("n",)
    max_retries = 0

    def __init__(self, bug, every):
        self.bug = bug
        self.every = every

    def execute(self, tup):
        if self.bug and tup["n"] % self.every == 0:
            raise self.bug("cents")
        self.emit([tup["n"]])


class Views(WindowedBolt):
    outputs = ("start", "views")
    window = Tumbling(1)
    lateness_s = 0
    max_retries = 0
    views = State(0)

    def __init__(self, has_bug):
        self.has_bug = has_bug

    def execute(self, tup):
        if self.has_bug and tup["n"] % 3 == 0:
            raise KeyError("views")
        self.views += 1

    def execute_window(self, window):
        self.emit([window.start, self.views])


class Table(Sink):
    key = ("start",)

    def write(self, tups, batch):
        VIEWS.update({tup["start"]: tup["views"] for tup in tups})


def ads(bug=None, every=3, spout=Log, window_bug=False, has_window=True):
    builder = TopologyBuilder("ads", config={"topology.checkpoint.interval.secs": 1})
    builder.set_spout("events", spout())
    builder.set_bolt("parse", Parse(bug, every)).shuffle_grouping("events")
    builder.set_bolt("archive", PrintSink()).global_grouping("parse")
    if has_window:
        builder.set_bolt("views", Views(window_bug)).global_grouping("parse")
        builder.set_bolt("table", Table()).global_grouping("views")
    return builder.create_topology()


class Job:
    def __init__(self, cluster):
        self.cluster = cluster

    def deploy(self, *bug, seconds=4, drop_state=(), **options):
        self.running = self.cluster.submit(ads(*bug, **options), replace=True, drop_state=drop_state)
        self.cluster.advance(seconds)

    def rollback(self, to=None, with_state=False):
        self.running.rollback(to, with_state=with_state)
        self.cluster.advance(3)

    def advice(self):
        return " ".join(finding.cure for finding in self.running.statistics().health.findings)

    def wrong_windows(self):
        return sum(views != PER_S for views in VIEWS.values())

    def follow(self, advice):
        assert self.wrong_windows()
        self.rollback(int(COMMAND.search(advice)[1]), with_state=True)
        self.running.wait_until(lambda now: not self.wrong_windows(), timeout_s=20)
        assert self.running.dead_letters().kept == 0
        assert "rollback" not in self.advice()


@pytest.fixture
def job(background):
    VIEWS.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        yield Job(cluster)


@pytest.mark.slow
def test_health_names_the_rollback_and_the_sinks_without_a_key(job):
    job.deploy(seconds=1)
    job.deploy(KeyError)
    (finding,) = job.running.statistics().health.findings
    assert (finding.rollback_to, finding.rollback_with_state) == (1, True)
    assert "would get duplicates: `archive`." in finding.cure
    notes = []
    point_to_rollback(job.running, notes.append)
    assert COMMAND.findall(notes[0]) == ["1"]
    job.follow(finding.cure)


LATER_STEPS = {
    "a fix": Job.deploy,
    "a plain rollback": Job.rollback,
    "the same bug": lambda job: job.deploy(KeyError),
    "another bug": lambda job: job.deploy(ValueError),
    "the bug's state": lambda job: (job.deploy(seconds=1), job.rollback(with_state=True)),
}


@pytest.mark.parametrize("step", LATER_STEPS)
@pytest.mark.slow
def test_the_advice_outlives_the_bad_version(job, step, capsys):
    job.deploy(seconds=1)
    job.deploy(KeyError)
    LATER_STEPS[step](job)
    assert set(COMMAND.findall(job.advice())) == {"1"}
    capsys.readouterr()
    replay_letters(job.running, None, yes=True, as_json=False, out_of_order=False)
    job.follow(capsys.readouterr().err)


@pytest.mark.slow
def test_rows_that_are_late_for_their_own_bolt_get_the_advice(job, capsys):
    job.deploy(seconds=1)
    job.deploy(window_bug=True)
    job.deploy()
    assert not any(finding.rollback_to for finding in job.running.statistics().health.findings), "the fix is not blamed"
    assert replay_letters(job.running, None, yes=True, as_json=True, out_of_order=False) == 1
    job.follow(json.loads(capsys.readouterr().out.splitlines()[-1])["advice"])


@pytest.mark.parametrize(("every", "is_fixed", "version"), [(3, True, "3"), (30, False, "2")])
@pytest.mark.slow
def test_a_fixed_bug_or_a_few_bad_rows_do_not_lead_further_back(job, every, is_fixed, version):
    job.deploy(seconds=1)
    job.deploy(KeyError, every)
    if is_fixed:
        job.deploy(seconds=1)
    job.deploy(ValueError)
    assert COMMAND.findall(job.advice()) == [version]


@pytest.mark.slow
def test_windows_stay_incomplete_if_the_spout_cannot_go_back(job):
    job.deploy(spout=Feed, seconds=1)
    job.deploy(KeyError, spout=Feed)
    for advice in (job.advice(), job.running.replay_dead_letters(force=True).advice):
        assert "closed windows stay incomplete" in advice
        assert "--with-state" not in advice


@pytest.mark.parametrize(
    ("old", "new", "kept", "reason"),
    [
        ({"spout": Feed}, {}, {}, "`events` cannot read rows again"),
        ({}, {"spout": Slot}, {}, "`events` cannot read rows again"),
        ({}, {"spout": Undated}, {}, "would get a new time"),
        ({"has_window": False}, {}, {}, "does not compute them"),
        ({}, {}, {"savepoint": None}, "the state of version 1 is not kept"),
        ({}, {}, {"version": SimpleNamespace(number=2)}, "the state of version 1 is not kept"),
    ],
)
def test_no_rollback_is_advised_if_it_cannot_help(old, new, kept, reason):
    earlier = SimpleNamespace(
        **{"version": SimpleNamespace(number=1), "plan": ads(**old).plan.encode(), "savepoint": object(), **kept}
    )
    entry = SimpleNamespace(plan=ads(**new).plan, row=SimpleNamespace(earlier=[earlier]))
    repair = advise_repair(entry, Blame(1, 2, 50, ()), {"views"})
    assert repair.rollback_to == 0
    assert reason in repair.advice
    assert ("--drop-state" in repair.advice) == ("spout" not in new)


@pytest.mark.parametrize("spout", [Feed, Slot, Undated])
def test_starting_over_is_not_advised_if_the_rows_would_not_return(spout):
    advice = advise_repair(SimpleNamespace(plan=ads(spout=spout).plan), None, {"views"}).advice
    assert "cannot be recomputed" in advice
    assert "--drop-state" not in advice


@pytest.mark.slow
def test_bad_rows_without_a_bad_deploy_are_repaired_by_starting_over(job, capsys):
    job.deploy(KeyError, every=10)
    job.deploy(seconds=2)
    before = job.advice()
    assert replay_letters(job.running, "parse", yes=False, as_json=False, out_of_order=False) == 0
    warning = capsys.readouterr().err
    job.cluster.advance(3)
    after = job.advice()
    list_letters(job.running, late=True, component=None, limit=0, newest=False, as_json=False)
    for advice in (before, warning, after, capsys.readouterr().out):
        assert advice.count("--drop-state '*'") == 1
        assert "deletes all state" in advice
        assert "duplicates: `archive`." in advice
    assert "replay the dead letters" in before
    assert "replay the dead letters" not in after
    assert job.wrong_windows()
    job.deploy(drop_state=["*"])
    job.running.wait_until(lambda now: not job.wrong_windows(), timeout_s=20)


def find_caused(entry, errors, tallies, uptime_s=5.0, earlier_bugs=frozenset()):
    """What the version has caused, if its workers tell no causes, like those of 0.13.0."""
    before = entry.row.deploy.letters_before
    tasks = [
        TaskCount(1, name, dead_letters=tally.dead_letters - before.get(name, 0)) for name, tally in tallies.items()
    ]
    return find_caused_letters(entry, errors, tasks, tallies, uptime_s, earlier_bugs)


def blame_of(entry, errors, tallies, uptime_s):
    earlier = entry.row.deploy.earlier_blame
    earlier_bugs = set(earlier.fingerprints if earlier else ())
    return find_blame(entry, find_caused(entry, errors, tallies, uptime_s, earlier_bugs), earlier_bugs)


@pytest.mark.parametrize(
    ("component", "is_new", "total", "is_blamed"),
    [("parse", True, 6, True), ("parse", False, 6, False), ("parse", True, 5, False), ("table", True, 6, False)],
)
def test_only_new_errors_with_new_dead_letters_above_a_window_are_blamed(component, is_new, total, is_blamed):
    deploy = Deploy(0.0, rollback_to=1, letters_before={component: 5})
    entry = SimpleNamespace(plan=ads().plan, row=SimpleNamespace(version=2, deploy=deploy, tallies={}))
    error = ErrorRecord(component, 1, "host", 1, 0.0, "KeyError", is_new=is_new)
    assert bool(blame_of(entry, [error], {component: Tally(dead_letters=total)}, 5.0)) == is_blamed


@pytest.mark.parametrize(
    ("before", "tally", "uptime_s", "is_blamed"),
    [
        (0, Tally(dead_letters=10), 5, True),
        (0, Tally(dead_letters=9), 5, False),
        (1, Tally(dead_letters=20), 5, False),
        (0, Tally(dead_letters=20), 601, False),
        (0, Tally(dead_letters=20, letters_replayed=1), 5, False),
    ],
)
def test_dead_letters_without_an_error_are_blamed_if_they_begin_with_the_deploy(before, tally, uptime_s, is_blamed):
    deploy = Deploy(0.0, rollback_to=1, letters_before={"parse": before})
    entry = SimpleNamespace(plan=ads().plan, row=SimpleNamespace(version=2, deploy=deploy, tallies={}))
    assert bool(blame_of(entry, [], {"parse": tally}, uptime_s)) == is_blamed


@pytest.mark.parametrize(("earlier", "blamed"), [("views", {"parse"}), ("parse", set()), ("old_name", set())])
def test_dead_letters_are_not_new_after_a_rename_or_in_a_job_without_state(earlier, blamed):
    row = SimpleNamespace(deploy=Deploy(0.0, rollback_to=1), tallies={earlier: Tally(dead_letters=1)})
    entry = SimpleNamespace(plan=ads().plan, row=row)
    assert find_caused(entry, [], {"parse": Tally(dead_letters=10)}).keys() == blamed


@pytest.mark.parametrize("starts_over", [False, True])
@pytest.mark.slow
def test_a_repair_ends_the_blame_although_old_dead_letters_remain(job, starts_over):
    job.deploy(ValueError, every=10)
    job.deploy(KeyError)
    if starts_over:
        job.deploy(drop_state=["*"])
    else:
        job.rollback(1, with_state=True)
    assert job.running.statistics().window_repair.rollback_to == 0


@pytest.mark.slow
def test_without_a_window_a_plain_rollback_is_enough(job):
    job.deploy(has_window=False, seconds=1)
    job.deploy(KeyError, has_window=False)
    next_step = "Deploy a fix, or undo the deploy (rainband rollback ads). See: rainband dead-letters ads"
    assert job.advice() == f"16 dead letters are stored. {next_step}"
    assert job.running.replay_dead_letters().advice == ""


@pytest.mark.parametrize(
    ("last_version", "rows", "is_new", "expected"),
    [
        pytest.param(3, 10, True, (1, 14), id="a fix with another bug"),
        pytest.param(3, 9, True, (3, 4), id="a few bad rows before"),
        pytest.param(2, 10, True, (3, 4), id="a good version in between"),
        pytest.param(2, 9, False, (1, 13), id="the same bug again"),
    ],
)
def test_the_blame_reaches_back_to_the_last_good_version(last_version, rows, is_new, expected):
    old_error = ErrorRecord("parse", 1, "host", 1, 0.0, "KeyError", is_new=False)
    new_error = ErrorRecord("parse", 1, "host", 1, 0.0, "TypeError", is_new=True)
    earlier = Blame(1, last_version, rows, tuple(fingerprints_of(old_error)))
    deploy = Deploy(0.0, rollback_to=3, letters_before={"parse": rows}, earlier_blame=earlier)
    entry = SimpleNamespace(plan=ads().plan, row=SimpleNamespace(version=4, deploy=deploy, tallies={}))
    blame = blame_of(entry, [new_error if is_new else old_error], {"parse": Tally(dead_letters=rows + 4)}, 5.0)
    assert (blame.good_version, blame.rows) == expected
    assert (earlier.fingerprints[0] in blame.fingerprints) == (blame.good_version == 1)
    assert blame_of(entry, [], {"parse": Tally(dead_letters=rows)}, 5.0) == earlier


@pytest.mark.parametrize(("rollback_to", "raised", "blamed"), [(1, 0, {"parse"}), (1, 1, set()), (0, 0, set())])
def test_a_silent_failure_needs_an_earlier_version_and_at_most_a_notice(rollback_to, raised, blamed):
    row = SimpleNamespace(deploy=Deploy(0.0, rollback_to=rollback_to), tallies={})
    entry = SimpleNamespace(plan=ads().plan, row=row)
    errors = [ErrorRecord("parse", 1, "host", 1, 0.0, "text", count=raised)]
    assert find_caused(entry, errors, {"parse": Tally(dead_letters=10)}).keys() == blamed


@pytest.mark.parametrize(("version", "is_fixed"), [(2, False), (3, True)])
def test_the_advice_says_whether_the_bad_version_still_runs(version, is_fixed):
    plan = ads().plan
    earlier = SimpleNamespace(version=SimpleNamespace(number=1), plan=plan.encode(), savepoint=object())
    entry = SimpleNamespace(name="ads", plan=plan, row=SimpleNamespace(version=version, earlier=[earlier]))
    repair = advise_repair(entry, Blame(1, 2, 50, ()), {"views"})
    assert (repair.rollback_to, repair.is_fixed) == (1, is_fixed)
    assert advise_repair(entry, None, {"views"}).rollback_to == 0
    assert advise_repair(entry, None, {"parse"}) is None
