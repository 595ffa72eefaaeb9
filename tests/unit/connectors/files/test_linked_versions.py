"""What a followed link gives to a log, a side input, a join's table and a broadcast, in each situation.

A line is a key and a digit, such as "a1". The last three consumers get the same lines, of which a side input keeps the
last, and a table the last of each key.
"""

import gzip
import os
import shutil
from collections import defaultdict

import pytest

from rainband import Bolt, LocalCluster
from rainband.connectors.files.source.tracking import Position
from rainband.formats import Lines
from rainband.sources import FileSpout
from rainband.streams import Latest, StreamBuilder

pytestmark = pytest.mark.slow

LINGER_S = 3
KEYS = "abcdefz"
RECEIVED = defaultdict(list)


class Note(Bolt):
    def __init__(self, consumer):
        self.consumer = consumer

    def execute(self, tup):
        RECEIVED[self.consumer].append(tup["line"])


def note_side(probe, latest):
    RECEIVED["side"].append(latest["line"])


def note_match(pair):
    if pair.right is not None:
        RECEIVED["table"].append(pair.right["line"])


def follow(path):
    return FileSpout(path, format=Lines(), outputs=["line"], follow=True)


def key_of(row):
    return row["line"][0]


def build(followed, probes_path):
    """Each consumer has its own spout, which is named after it."""
    builder = StreamBuilder("links")
    for name in "log", "broadcast":
        builder.set_spout(name, follow(followed))
    builder.set_bolt("note-log", Note("log")).shuffle_grouping("log")
    builder.set_bolt("note-broadcast", Note("broadcast")).all_grouping("broadcast")
    probes = builder.source(follow(probes_path), name="probes")
    probes.map(note_side, side=Latest(builder.source(follow(followed), name="side")))
    table = builder.source(follow(followed), name="table")
    probes.key_by(key_of).latest_join(table.key_by(key_of)).map(note_match)
    return builder.create_topology()


class Scene:
    """Has a method for each verb of a script. Each write is a second later than the one before."""

    def __init__(self, cluster, folder, followed):
        self.cluster = cluster
        self.folder = folder
        self.link = folder / followed.partition("/")[0]
        self.topology = build(folder / followed, folder / "probes")
        self.savepoint = None
        self.running = None
        self.errors = []
        self.writes = 0
        (folder / "probes").touch()

    def play(self, script):
        for action in script.split(";"):
            verb, *arguments = action.split()
            getattr(self, verb)(*arguments)

    def add(self, name, *lines):
        path = self.folder / name
        path.parent.mkdir(exist_ok=True)
        with path.open("a") as file:
            file.writelines(f"{line}\n" for line in lines)
        self.date(name)

    def date(self, name):
        self.writes += 1
        os.utime(self.folder / name, (0, self.writes))

    def point(self, target):
        self.link.unlink(missing_ok=True)
        self.link.symlink_to(target)

    def rename(self, old, new):
        (self.folder / old).rename(self.folder / new)

    def copy(self, old, new):
        shutil.copy(self.folder / old, self.folder / new)
        self.date(new)

    def truncate(self, name):
        (self.folder / name).write_text("")

    def compress(self, name):
        (self.folder / f"{name}.gz").write_bytes(gzip.compress((self.folder / name).read_bytes()))
        self.date(f"{name}.gz")
        self.remove(name)

    def remove(self, name):
        (self.folder / name).unlink()

    def run(self):
        """Start the job if it is stopped, and let it read."""
        if self.running is None:
            self.running = self.cluster.submit(self.topology, start_from=self.savepoint)
        self.cluster.advance(1)

    def linger(self):
        self.cluster.advance(LINGER_S + 1)

    def accept(self):
        """Continue past the gap at which the job holds."""
        assert "is lost" in str(self.running.failure())
        self.running.activate(accept_gaps=True)

    def stop(self):
        self.errors += self.running.errors()
        self.savepoint = self.folder / f"savepoint-{self.writes}"
        self.running.kill(wait_s=0, savepoint=self.savepoint)
        self.running = None

    def probe(self):
        self.run()
        self.add("probes", *KEYS)
        self.run()
        self.errors += self.running.errors()


def situation(name, script, log, latest=None, followed="live.log", gaps=""):
    """`latest` has the lines for all but the log, if they differ. `gaps` names the spouts that report a loss."""
    return pytest.param(followed, script, log.split(), (latest or log).split(), gaps.split(), id=name)


LOG = "add x/app.log a1; point x/app.log; run"
RELEASES = "add x/rules a1; add y/rules a2; point x; run"
NUMBERED = "add v/rules.txt.1 a1; point v/rules.txt.1; run"
MOVED = f"{LOG}; add y/app.log a2; point y/app.log; run"
WITHDRAWN = "rename x/app.log x/app.log.bak; add x/app.log a2; run"
DRAFTED = f"{LOG}; copy x/app.log x/app.draft.log; add x/new a2; rename x/new x/app.log; run; run"
ALL = "broadcast log side table"
SITUATIONS = [
    # Rotations
    situation(
        "copied and truncated",
        f"{LOG}; add x/app.log b1; copy x/app.log x/app.log.1; truncate x/app.log; add x/app.log a2",
        "a1 b1 a2",
    ),
    situation(
        "renamed twice in a stop",
        f"{LOG}; stop; add x/app.log b1; rename x/app.log x/app.log.2; add x/app.log.1 c1; add x/app.log a2",
        "a1 b1 c1 a2",
    ),
    situation(
        "renamed, and compressed much later",
        f"{LOG}; rename x/app.log x/app.log.1; add x/app.log a2; run; linger; compress x/app.log.1",
        "a1 a2",
    ),
    situation(
        "renamed, and written much later",
        f"{LOG}; rename x/app.log x/app.log-old.bak; run; linger; add x/app.log-old.bak b1; add x/app.log a2",
        "a1 b1 a2",
    ),
    situation(
        "rotated behind a linked folder in a stop",
        f"{RELEASES}; stop; add x/rules b1; rename x/rules x/rules.1; add x/rules a2",
        "a1 b1 a2",
        followed="current/rules",
    ),
    situation(
        "truncated in a stop",
        f"{LOG}; stop; truncate x/app.log; add x/app.log a2; run; accept",
        "a1 a2",
        gaps=ALL,
    ),
    situation("a backup that is no rotation", f"{LOG}; add x/app.log.1 z1; run; add x/app.log b1", "a1 z1 b1", "a1 b1"),
    situation("a backup made in a stop", f"{LOG}; stop; add x/app.log.1 z1; run; stop", "a1 z1", "a1"),
    situation(
        "a backup behind a linked folder, and then a rotation",
        f"{RELEASES}; add x/rules.9 z1; run; add x/rules b1; rename x/rules x/rules.1; add x/rules a2",
        "a1 z1 b1 a2",
        "a1 b1 a2",
        followed="current/rules",
    ),
    # Lines in an earlier target
    situation("written before the move", f"{LOG}; add x/app.log b1; add y/app.log a2; point y/app.log", "a1 b1 a2"),
    situation("written soon after the move", f"{MOVED}; add x/app.log b1", "a1 a2 b1"),
    situation("written long after the move", f"{MOVED}; linger; add x/app.log z1", "a1 a2 z1", "a1 a2"),
    situation("written in a stop soon after the move", f"{MOVED}; stop; add x/app.log b1", "a1 a2 b1"),
    situation("written in a stop long after the move", f"{MOVED}; linger; stop; add x/app.log z1", "a1 a2 z1", "a1 a2"),
    situation(
        "written and left in a stop",
        f"{LOG}; stop; add y/app.log a2; point y/app.log; add x/app.log b1",
        "a1 b1 a2",
    ),
    situation(
        "rotated, written and left in a stop",
        f"{LOG}; stop; rename x/app.log x/app.log.2; add x/app.log.1 b1; add x/app.log c1; add y/app.log a2; "
        "point y/app.log",
        "a1 b1 c1 a2",
    ),
    situation(
        "rotated, written and left in a stop, behind a linked folder",
        f"{RELEASES}; stop; rename x/rules x/rules.1; add x/rules b1; point y",
        "a1 b1 a2",
        followed="current/rules",
    ),
    situation(
        "deleted in a stop, as in a ConfigMap",
        f"{RELEASES}; stop; point y; remove x/rules",
        "a1 a2",
        followed="current/rules",
        gaps="log",
    ),
    situation(
        "written long after the move to a folder without it",
        f"{RELEASES}; rename y/rules y/other; point y; run; linger; add x/rules z1",
        "a1 a2 z1",
        "a1 a2",
        followed="current/*",
    ),
    # Returns
    situation("back soon", f"{MOVED}; point x/app.log", "a1 a2", "a1 a2 a1"),
    situation("back later", f"{MOVED}; linger; point x/app.log; add x/app.log b1", "a1 a2 b1", "a1 a2 a1 b1"),
    situation("back in a stop", f"{MOVED}; stop; point x/app.log", "a1 a2", "a1 a2 a1"),
    situation("back, and then a stop", f"{MOVED}; point x/app.log; run; stop", "a1 a2", "a1 a2 a1"),
    situation(
        "back and forth, behind a linked folder",
        f"{RELEASES}; point y; run; point x; run; point y",
        "a1 a2",
        "a1 a2 a1 a2",
        followed="current/rules",
    ),
    situation("back to a copy", f"{MOVED}; add x/copy.log a1; point x/copy.log", "a1 a2", "a1 a2 a1"),
    situation(
        "back to the beginning of the last target, through a link without a suffix",
        f"{NUMBERED}; add v/rules.txt.2 a2; point v/rules.txt.2; run; add v/rules.txt.3 a1 a3; point v/rules.txt.3; "
        "run; add v/rules.txt.4 a1; point v/rules.txt.4",
        "a1 a2 a3 a1",
        "a1 a2 a1 a3 a1",
        followed="live",
    ),
    situation(
        "on to a longer copy of a rotated log",
        f"{LOG}; rename x/app.log x/app.log.1; add x/app.log b1; run; add y/app.log b1 c1; point y/app.log; run",
        "a1 b1 c1",
    ),
    # Backups and drafts
    situation("restored", f"{LOG}; {WITHDRAWN}; rename x/app.log.bak x/app.log", "a1 a2", "a1 a2 a1"),
    situation(
        "restored in a stop",
        f"{LOG}; {WITHDRAWN}; stop; rename x/app.log.bak x/app.log; run; accept",
        "a1 a2",
        "a1 a2 a1",
        gaps=ALL,
    ),
    situation(
        "restored, and then a stop",
        f"{LOG}; {WITHDRAWN}; rename x/app.log.bak x/app.log; run; stop; add x/app.log b1",
        "a1 a2 b1",
        "a1 a2 a1 b1",
    ),
    situation(
        "restored without a link",
        f"add x/app.log a1; run; {WITHDRAWN}; rename x/app.log.bak x/app.log",
        "a1 a2",
        "a1 a2 a1",
        followed="x/app.log",
    ),
    situation("restored by copying", f"{LOG}; {WITHDRAWN}; copy x/app.log.bak x/app.log", "a1 a2 a1"),
    situation("restored from a copy", f"{DRAFTED}; rename x/app.draft.log x/app.log", "a1 a2", "a1 a2 a1"),
    situation("a draft", f"{DRAFTED}; add x/app.draft.log z1", "a1 a2 z1", "a1 a2"),
    situation("a draft written in a stop", f"{DRAFTED}; stop; add x/app.draft.log z1", "a1 a2 z1", "a1 a2"),
    situation(
        "a new log with the inode of a rotation that was compressed in a stop",
        f"{LOG}; rename x/app.log x/app.log.1; add x/app.log a2; run; stop; copy x/app.log.1 x/app.log.2; "
        "compress x/app.log.2; rename x/app.log.1 x/spare; rename x/app.log x/app.log.1; truncate x/spare; "
        "add x/spare b1; rename x/spare x/app.log",
        "a1 a2 b1",
    ),
    # Numbered targets
    situation("a staged version", f"{NUMBERED}; add v/rules.txt.2 z1", "a1 z1", "a1"),
    situation(
        "a staged version, and an edit of the one before",
        f"{NUMBERED}; add v/rules.txt.2 a2; point v/rules.txt.2; run; add v/rules.txt.3 z1; linger; "
        "add v/rules.txt.1 z2",
        "a1 a2 z1 z2",
        "a1 a2",
    ),
    situation("a version staged in a stop", f"{NUMBERED}; stop; add v/rules.txt.2 z1", "a1 z1", "a1"),
    situation(
        "two moves in a stop",
        f"{NUMBERED}; stop; add v/rules.txt.1 b1; compress v/rules.txt.1; add v/rules.txt.2 c1; "
        "add v/rules.txt.3 a2; point v/rules.txt.3; run; linger; add v/rules.txt.2 z1",
        "a1 b1 c1 a2 z1",
        "a1 b1 c1 a2",
    ),
    situation(
        "two moves in a stop, the last to a copy",
        f"{NUMBERED}; stop; add v/rules.txt.2 a2; add v/rules.txt.3 a1; point v/rules.txt.3",
        "a1 a2",
        "a1 a2 a1",
    ),
]


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setattr("rainband.connectors.files.source.links.LINGER_S", LINGER_S)
    RECEIVED.clear()
    with LocalCluster(virtual_clock=True) as cluster:
        yield cluster


def assert_latest(lines):
    assert RECEIVED["broadcast"] == lines
    assert set(RECEIVED["side"]) == {lines[-1]}
    assert sorted(RECEIVED["table"]) == sorted({line[0]: line for line in lines}.values())


@pytest.mark.parametrize(("followed", "script", "log", "latest", "gaps"), SITUATIONS)
def test_each_consumer_gets_its_lines(cluster, tmp_path, followed, script, log, latest, gaps):
    scene = Scene(cluster, tmp_path, followed)
    scene.play(f"{script}; probe")
    assert RECEIVED["log"] == log
    assert_latest(latest)
    assert sorted({record.component for record in scene.errors}) == gaps


@pytest.mark.parametrize(
    ("script", "lines"),
    [
        ("add v/rules.txt.2 z1; add v/rules.txt.1 b1", "a1 b1"),
        ("add v/rules.txt.1 b1; add v/rules.txt.2 a2; point v/rules.txt.2", "a1 b1 a2"),
        ("add y/rules.txt a2; point y/rules.txt", "a1 a2"),
    ],
)
def test_a_position_without_its_target_continues(cluster, tmp_path, monkeypatch, script, lines):
    """0.15.0 stored none for a spout that feeds only side inputs or broadcasts."""
    scene = Scene(cluster, tmp_path, "live.log")
    with monkeypatch.context() as patch:
        patch.setattr(Position, "to_tuple", lambda position: position[:-4])
        scene.play(f"{NUMBERED}; stop")
    scene.play(f"{script}; probe")
    assert_latest(lines.split())
    assert [record for record in scene.errors if record.component != "log"] == []


def test_rules_that_are_also_read_as_a_log_get_a_notice_when_their_link_moves(cluster, tmp_path):
    scene = Scene(cluster, tmp_path, "current/rules")
    builder = StreamBuilder("both")
    rules = builder.source(follow(tmp_path / "current/rules"))
    builder.source(follow(tmp_path / "probes")).map(note_side, side=Latest(rules))
    rules.map(key_of)
    scene.topology = builder.create_topology()
    scene.play(f"{RELEASES}; point y; probe")
    assert set(RECEIVED["side"]) == {"a2"}
    (notice,) = scene.errors
    assert "Give the side input its own source" in notice.error
