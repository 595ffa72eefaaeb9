"""Detect sequences of events per key, in event time. Built on stateful bolts.

`pattern.py` is what users write, `attempts.py` decides what an element does to an attempt, and `operator.py` keeps the
attempts of each key.

`bundles.py` lets attempts that are alike share their elements, so that a burst costs little.

A pattern keeps each attempt as an immutable tuple, so that state need not copy it. A match has the time of the tuple or
timer that completes it, so open attempts hold no watermark back.
"""

from rainband.patterns.bolt import PatternBolt
from rainband.patterns.match import Match
from rainband.patterns.pattern import Pattern

__all__ = ["Match", "Pattern", "PatternBolt"]
