"""The classes among the features."""

import operator

from kit.paces.models import WITHIN_S
from kit.paces.world import LATENESS_S, NOON
from rainband import (
    AsofJoinBolt,
    InPlaceState,
    JoinBolt,
    LatestBolt,
    LatestJoinBolt,
    ListState,
    MapState,
    State,
    StatefulBolt,
    WindowedBolt,
)


class Counted(WindowedBolt):
    outputs = ("k", "rows", "start", "end")
    lateness_s = LATENESS_S
    rows = State(0, merge=operator.add)

    def __init__(self, window):
        self.window = window

    def execute(self, tup):
        self.rows += 1

    def execute_window(self, window):
        self.emit([*self.key, self.rows, float(window.start), float(window.end)])


class Watchdog(StatefulBolt):
    outputs = ("k", "at")
    lateness_s = LATENESS_S

    def execute(self, tup):
        self.set_timer(tup.time + 20)

    def on_timer(self, at, name):
        self.emit([*self.key, at])


class Digest(StatefulBolt):
    """Counts the rows in the 20 s after a first one. It never moves or cancels its timer."""

    outputs = ("k", "rows", "at")
    lateness_s = LATENESS_S
    rows = State(0)

    def execute(self, tup):
        if not self.rows:
            self.set_timer(tup.time + 20)
        self.rows += 1

    def on_timer(self, at, name):
        self.emit([*self.key, self.rows, at])
        del self.rows


class OwnWindows(StatefulBolt):
    """It is right in any order, because each row goes to its slot, and each slot has a timer."""

    outputs = ("k", "rows", "at")
    lateness_s = LATENESS_S
    in_order = False
    slots = MapState()

    def execute(self, tup):
        end = tup.time // 20 * 20 + 20
        self.slots[end] = self.slots.get(end, 0) + 1
        self.set_timer(end, str(end))

    def on_timer(self, at, name):
        self.emit([*self.key, self.slots.pop(at), at])


class Reminder(StatefulBolt):
    """Its timer sets itself again, up to three times."""

    outputs = ("k", "times", "at")
    lateness_s = LATENESS_S
    in_order = True
    times = State(0)

    def execute(self, tup):
        self.times = 0
        self.set_timer(tup.time + 9)

    def on_timer(self, at, name):
        self.times += 1
        self.emit([*self.key, self.times, at])
        if self.times < 3 and at < NOON + 170:
            self.set_timer(at + 9)


class Delay(StatefulBolt):
    """Emits each row after a second of real time. Its hold keeps the row from being late."""

    outputs = ("k",)

    def execute(self, tup):
        self.hold_watermark(tup.time, str(tup.time))
        self.set_real_timer(self.real_time() + 1, str(tup.time))

    def on_real_timer(self, at, name):
        self.emit(self.key, time=float(name))
        self.release_watermark(name)


class UntilSide(StatefulBolt):
    """Emits each row of `a` once the side input has passed its time."""

    outputs = ("k",)
    side_inputs = ("b",)

    def execute(self, tup):
        if tup.component == "a":
            self.hold_watermark(tup.time, str(tup.time))
            self.set_input_timer("b", tup.time, str(tup.time))

    def on_input_timer(self, at, name):
        self.emit(self.key, time=at)
        self.release_watermark(name)


def append(numbers, number):
    numbers.append(number)
    return numbers, len(numbers)


class Recent(StatefulBolt):
    """Each kind of state, with a time to live."""

    outputs = ("k", "count", "last", "size", "calls")
    count = State(0, ttl_s=15)
    last = ListState(maxlen=2, ttl_s=15)
    seen = MapState(ttl_s=15)
    numbers = InPlaceState([], append, ttl_s=15)

    def execute(self, tup):
        self.count += 1
        self.last.append(tup["n"])
        self.seen[tup["n"]] = True
        self.emit([*self.key, self.count, list(self.last), len(self.seen), self.numbers.apply(tup["n"])])


class Inner(JoinBolt):
    outputs = ("k", "left", "right")
    left = "a"
    right = "b"
    within_s = WITHIN_S
    lateness_s = LATENESS_S

    def match(self, left, right):
        self.emit([*self.key, left["n"], right["n"]])


class Outer(Inner):
    def unmatched(self, tup):
        self.emit([*self.key, tup["n"], None] if tup.component == "a" else [*self.key, None, tup["n"]])


class Asof(AsofJoinBolt):
    outputs = ("k", "left", "right")
    table = "b"
    lateness_s = LATENESS_S

    def match(self, tup, row):
        self.emit([*self.key, tup["n"], row and row["n"]])


class Newest(LatestJoinBolt):
    outputs = ("k", "left", "right")
    table = "b"
    match = Asof.match


class WithLatest(LatestBolt):
    outputs = ("left", "right")
    side = "b"

    def execute(self, tup):
        self.emit([tup["n"], self.latest["n"]])


class Sequence(StatefulBolt):
    """Pairs each row with the one before it."""

    outputs = ("before", "row")
    in_order = True
    lateness_s = LATENESS_S
    before = State(None)

    def execute(self, tup):
        row = str(tup.values[:3])
        self.emit([self.before, row])
        self.before = row


def sorting(bolt):
    bolt.in_order = True
    bolt.lateness_s = LATENESS_S
    return bolt
