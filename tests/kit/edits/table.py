"""Jobs as source text, and edits as replacements in that text. A cell is one edit of one job."""

from dataclasses import dataclass, field
from enum import Enum

from kit.edits.rows import FIELDS

DOWN = "@DOWN@"  # in a job whose service is down until the deploy


class Kind(Enum):
    """What is fair to expect of an edit."""

    KEEP = "it is harmless, so the state must be kept, and the result must be that of an uninterrupted run"
    ANY = "it may be refused or announced. Otherwise the result must be that of the old or the new code"
    MIXED = "it changes a function or a filter, so any mixture is fair, but no hang, error or dead letter"


KEEP = Kind.KEEP
ANY = Kind.ANY
MIXED = Kind.MIXED


class Edit:
    """Replaces each of `texts` by the one after it. Unless it is `one_way`, it also runs backwards, as NAME~.

    The steps that lead to `new_sinks` are new, so they may begin at the deploy.
    """

    def __init__(self, name, kind, *texts, new_sinks=(), one_way=False):
        self.name = name
        self.kind = kind
        self.texts = texts
        self.new_sinks = new_sinks
        self.one_way = one_way

    def with_kind(self, kind):
        return Edit(self.name, kind, *self.texts, new_sinks=self.new_sinks, one_way=self.one_way)

    def apply(self, text):
        """Return the edited text, or None if the edit does not apply to it."""
        for old, new in zip(self.texts[::2], self.texts[1::2], strict=True):
            if old not in text:
                return None
            text = text.replace(old, new)
        return text


@dataclass
class Job:
    name: str
    text: str
    edits: list[Edit]
    keys: dict[str, tuple[str, ...]] = field(default_factory=dict)  # of the sinks in which a key's last row counts
    lists_all_rows: bool = False  # each input row is in the field `rows` of one result


@dataclass
class Cell:
    job: Job
    edit: Edit
    old: str
    new: str


def list_cells(jobs):
    """Return the cells by name."""
    cells = {}
    for job in jobs:
        for edit in job.edits:
            edited = edit.apply(job.text)
            if edited is None or edited == job.text:
                continue
            cells.setdefault(f"{job.name}/{edit.name}", Cell(job, edit, old=job.text, new=edited))
            if not edit.one_way:
                cells.setdefault(f"{job.name}/{edit.name}~", Cell(job, edit, old=edited, new=job.text))
    return cells


def is_sql(text):
    return "CREATE TABLE" in text


# What jobs of streams and of classes share. Their files are never opened.

HEAD = f"""\
import operator

from rainband import *
from rainband.aggregates import Aggregate, Count, Max, Mean, Min, Sum
from rainband.patterns import Pattern, PatternBolt
from rainband.sinks import FileSink, SqlSink
from rainband.sources import FileSpout
from rainband.streams import Latest, StreamBuilder
from rainband.tables import EnrichBolt

FIELDS = {FIELDS}
CONFIG = {{}}


def out(name):
    return FileSink(name)


def table(name, *key):
    return SqlSink(name, url="sqlite:///out.db", key=key)


"""
SOURCE = 'FileSpout("{0}.jsonl", outputs=FIELDS, event_time="at", follow=True)'
DISK = Edit("disk", KEEP, "CONFIG = {}", 'CONFIG = {"topology.state.memory.mb": 16}')
STEP_LATENESS = Edit("lateness-up", KEEP, "lateness_s=10", "lateness_s=40")
BOLT_LATENESS = Edit("lateness-up", KEEP, "lateness_s = 10", "lateness_s = 40")
OF_SOURCES = [
    DISK,
    Edit("time-unit", KEEP, 'event_time="at"', 'event_time=EventTime("ms", unit="ms")', one_way=True),
    Edit("time-field", MIXED, 'event_time="at"', 'event_time="sent"'),
    Edit("fields-order", KEEP, "outputs=FIELDS", "outputs=FIELDS[::-1]", one_way=True),
    STEP_LATENESS,
    BOLT_LATENESS,
]
FIELD = Edit("field", ANY, '("cents"', '("qty"', one_way=True)
LARGER_WINDOW = Edit("size-up", ANY, "(60", "(120")
JOIN_RANGES = [
    Edit("range-up", ANY, "(-20, 20)", "(-20, 45)"),
    Edit("range-back", ANY, "(-20, 20)", "(-45, 20)"),
    Edit("range-down", ANY, "(-20, 20)", "(-5, 5)"),
]
