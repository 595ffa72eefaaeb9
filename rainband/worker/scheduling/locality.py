"""Lets shuffle keep tuples in their worker, as far as even shares allow. Pure: the caller passes the time.

Workers tell each other how fast they send on each shuffled edge, so all know what each task is due. A worker first
serves its own tasks, and sends only its surplus to the tasks whose workers have too little. Without a recent rate, and
for a burst beyond it, shuffle goes round all tasks, which is even by itself.

A worker is *saturated* if its own spouts have more rows than its tasks can take. It gets no surplus, which would only
slow its spouts down, and so make it look as if it had too little.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Mapping, Sequence
from statistics import median_low

from rainband.groupings.choosers import Preference, Shuffle
from rainband.worker.flow.targets import Edge, Target

HERE = ""  # in place of this worker's address
WINDOW_S = 0.1  # how often rates are measured and reported
WINDOW_PER_WORKER_S = 0.02  # with many workers, so that each sends a fixed number of reports per second
WINDOWS = 5  # a rate is the median of so many, so that one burst does not change it
VALID_WINDOWS = 4  # a rate that is not reported again for so long counts as zero
TOLERANCE = 0.05  # of its due: how much more a task may get, since rates are never quite equal
BURST = 2.0  # as a multiple of the expected tuples of a window
QUICK_S = 0.0005  # per tuple. Beside a slower call crossing costs nothing, and only the shares count


def place_of(target: Target) -> str:
    return HERE if target.outbox is None else target.outbox.address


def divide(rates: Mapping[str, float], places: Sequence[str], shares: Sequence[float]) -> list[float]:
    """The part of this worker's tuples for each task, from the `rates` of all workers and the `places` of the tasks."""
    per_share = sum(rates.values()) / sum(shares)
    due: defaultdict[str, float] = defaultdict(float)
    for place, share in zip(places, shares, strict=True):
        due[place] += share * per_share
    own = due.get(HERE, 0.0)
    kept = 1.0 if rates[HERE] <= own * (1 + TOLERANCE) else own / rates[HERE]
    lacking = {place: max(0.0, amount - rates.get(place, 0.0)) for place, amount in due.items()}
    scale = (1 - kept) / sum(lacking.values()) if kept < 1 else 0.0
    parts = {place: kept if place == HERE else lack * scale for place, lack in lacking.items()}
    pairs = zip(places, shares, strict=True)
    return [parts[place] * share * per_share / due[place] if share else 0.0 for place, share in pairs]


class ShuffledStream:
    """The rates at which the workers of the `senders` send one stream to the `targets` of one bolt."""

    def __init__(self, stream: tuple[str, str], senders: list[Target], targets: list[Target]) -> None:
        self.stream = stream
        self.senders = senders
        self.targets = targets
        self.rates: dict[str, tuple[float, float]] = {}  # by worker: tuples per second, and when that was heard
        self.recent: deque[float] = deque(maxlen=WINDOWS)
        self.measured_at: float | None = None
        self.window_s = WINDOW_S
        self.peers: set[str] = set()
        self.saturated: set[str] = set()  # by their last reports
        self.preference = Preference(len(targets))

    def choosers(self) -> list[Shuffle]:
        edges: list[Edge] = [edge for edge in self.targets[0].edges if (edge.source, edge.stream) == self.stream]
        return [chooser for edge in edges for chooser in edge.choosers if isinstance(chooser, Shuffle)]

    def measure(self, now: float, shares: list[float]) -> float:
        """End the window if it is over. Returns the rate that the `peers` must hear, or 0 if there is no news.

        A worker that has sent nothing reports nothing, so that its links fall silent when the topology does.
        """
        if self.measured_at is not None and now < self.measured_at + self.window_s:
            return 0.0
        sent, began, self.measured_at = 0, self.measured_at, now
        for chooser in self.choosers():
            sent += chooser.chosen
            chooser.chosen, chooser.preference = 0, self.preference
        self.peers = {place_of(sender) for sender in self.senders} - {HERE}
        self.window_s = max(WINDOW_S, WINDOW_PER_WORKER_S * len(self.peers))
        self.rates = {place: one for place, one in self.rates.items() if now < one[1] + VALID_WINDOWS * self.window_s}
        if began is not None and (sent or HERE in self.rates):
            self.recent.append(sent / (now - began))
        else:
            self.recent.clear()
        rate = median_low(self.recent) if sent and self.recent else 0.0
        if rate:
            self.rates[HERE] = rate, now
        self.note_saturation(HERE, self.preference.is_saturated)
        self.preference.is_saturated = False
        self.prefer(shares)
        return rate

    def note_saturation(self, place: str, is_saturated: bool) -> None:
        if is_saturated:
            self.saturated.add(place)
        else:
            self.saturated.discard(place)

    def hear(self, address: str, rate: float, now: float, shares: list[float]) -> None:
        is_new = address not in self.rates
        self.rates[address] = rate, now
        if is_new:
            self.prefer(shares)

    def prefer(self, shares: list[float]) -> None:
        """Tell the choosers where the tuples of the next window go."""
        self.preference.left = 0
        if HERE in self.rates and len(self.rates) > 1:
            rates = {place: rate for place, (rate, _) in self.rates.items()}
            places = [place_of(target) for target in self.targets]
            local = [index for index, place in enumerate(places) if place == HERE]
            tuples = int(BURST * rates[HERE] * self.window_s) + 1
            if local and all(self.targets[index].cost_s < QUICK_S for index in local):
                skipped = (self.saturated & rates.keys()) - {HERE}
                rates = {place: rate for place, rate in rates.items() if place not in skipped}
                shares = [0.0 if place in skipped else share for place, share in zip(places, shares, strict=True)]
            self.preference.renew(divide(rates, places, shares), local, tuples)
