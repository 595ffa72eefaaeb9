"""One topology with each window that shares or edits a list, and a plain model of it. It also runs on 0.5.0."""

import operator
import random
from collections import defaultdict

from rainband import Last, ListState, ReliableSpout, StatefulBolt, WindowedBolt
from rainband.streams import StreamBuilder

KEYS = ["ann", "ann", "ann", ("ben", 1.0)]
LATENESS_S = 4
failed_once = set()


class Rows(ReliableSpout):
    outputs = ("key", "at", "n")
    event_time = "at"
    next = 0

    def __init__(self, rows, ends):
        self.rows, self.ends = rows, ends

    def next_tuple(self):
        if self.next < len(self.rows):
            self.next += 1
            self.emit(self.rows[self.next - 1], message_id=self.next)
        elif self.ends:
            self.finish()

    def position(self):
        return self.next

    def seek(self, position):
        self.next = position


def rows_for(seed, count=90):
    """They are out of order and have equal times and gaps, but none is late."""
    dice, rows, now = random.Random(seed), [], -2.0
    for n in range(count):
        now += 9 if dice.random() < 0.02 else 0.15
        rows.append((dice.choice(KEYS), round(now - dice.choice([0, 3]) * dice.random(), 1), n))
    return rows


def fail_once(*call):
    if call[-1] % 7 == 0 and call not in failed_once:
        failed_once.add(call)
        raise OSError("try again")


def is_bad(n):
    return n % 31 == 5


def appended(numbers, row):
    """It depends on the order, and has changed its argument by the time that it fails."""
    numbers.append(row["n"])
    if is_bad(row["n"]):
        raise ValueError("a bad row")
    return numbers


class Tuples(WindowedBolt):
    outputs = ("step", "key", "value", "start", "end")

    def __init__(self, kind, lateness_s, early_s):
        self.window, self.lateness_s, self.early_s = kind, lateness_s, early_s

    def execute_window(self, window):
        numbers = [tup["n"] for tup in window.tuples]
        self.emit(["tuples", self.key[0], numbers, window.start, window.end])
        window.tuples.clear()
        fail_once("tuples", numbers[-1])

    def early(self, window):
        assert window.tuples


class Labelled:
    def __init__(self, step):
        self.step = step

    def __call__(self, result):
        fail_once(self.step, int(result.end))
        value = [row["n"] for row in result.value] if self.step == "collect" else result.value
        return {"step": self.step, "key": result.key, "value": value, "start": result.start, "end": result.end}


class Results(StatefulBolt):
    found = ListState()

    def execute(self, tup):
        self.found.append(tup.values)


def topology(kind, rows, *, ends=False, config=None, tasks=1, early_s=None, **options):
    """`options` are those of `aggregate`."""
    builder = StreamBuilder("windows", config)
    source = builder.source(Rows(rows, ends), name="rows")
    lateness_s = None if isinstance(kind, Last) else LATENESS_S
    windows = source.key_by("key").window(kind, lateness_s)
    steps = {name: getattr(windows, name)("n", name=name, parallelism=tasks) for name in ("first", "last", "mean")}
    steps["collect"] = windows.collect(name="collect", parallelism=tasks)
    if not isinstance(kind, Last):
        options = {"merge": operator.iadd, **options}
        steps["folded"] = windows.aggregate(list, appended, name="folded", parallelism=tasks, **options)
    for name, step in steps.items():
        step.map(Labelled(name)).to(f"{name}-results", Results(), fields=Tuples.outputs, key=["step"])
    builder.set_bolt("tuples", Tuples(kind, lateness_s, early_s), parallelism=tasks).fields_grouping("rows", ["key"])
    builder.set_bolt("tuples-results", Results()).fields_grouping("tuples", ["step"])
    return builder.create_topology()


def windows_of(kind, rows):
    """Each window as (key, start, end, its rows in order of arrival)."""
    groups = defaultdict(list)
    if not isinstance(kind, Last):
        for row in rows:
            for span in kind.spans(row[1]):
                groups[row[0], *span].append(row)
        return [(*window, members) for window, members in groups.items()]
    windows = []
    for key in set(KEYS):
        own = [row for row in rows if row[0] == key]
        for first_new in range(0, len(own), kind.every):
            members = own[max(0, first_new - max(0, kind.count - kind.every)) : first_new + kind.every][-kind.count :]
            times = [row[1] for row in members]
            windows.append((key, min(times), max(times), members))
    return windows


def expected(kind, rows):
    """The results of each step."""
    results = defaultdict(list)
    for key, start, end, members in windows_of(kind, rows):
        ordered = members if isinstance(kind, Last) else sorted(members, key=lambda row: row[1])
        numbers = [row[2] for row in ordered]
        values = {"tuples": numbers, "collect": numbers, "first": numbers[0], "last": numbers[-1]}
        values["mean"] = sum(numbers) / len(numbers)
        if not isinstance(kind, Last) and (good := [row[2] for row in members if not is_bad(row[2])]):
            values["folded"] = good
        for step, value in values.items():
            results[step].append((step, key, value, start, end))
    return results


def check_results(running, kind, rows):
    def order(result):
        return repr(result[1:3]), result[3:]

    for step, results in expected(kind, rows).items():
        assert sorted(running.state(f"{step}-results", step)["found"], key=order) == sorted(results, key=order), step
