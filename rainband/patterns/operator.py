"""How a `PatternBolt` keeps the attempts of each key.

The engine gives it the tuples in order of event time. A match has the time of the tuple or timer that completes it, so
no match is late for the bolts below, and they need not wait for attempts that are still open.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from rainband import ListEditor, Operator, Scope, Tuple
from rainband.patterns.attempts import Matcher
from rainband.patterns.pattern import Pattern

OLDEST: Final = "oldest"
ALL: Final = 1 << 60


class PatternOperator(Operator):
    """The attempts of a key are in order of their start. One timer is due when the time of the oldest is over."""

    attempts: ListEditor
    matcher: Matcher

    def __init__(self, bolt: Any) -> None:
        super().__init__(bolt)
        self.takes_tuples_in_order = True
        self.within_s = 0.0
        self.overlap = False
        self.max_attempts = 0

    def layout(self) -> dict[str, str]:
        return {"pattern": repr(getattr(self.bolt, "pattern", None))}

    def problems(self) -> Iterable[str]:
        bolt = self.bolt
        pattern, within_s = getattr(bolt, "pattern", None), getattr(bolt, "within_s", None)
        if not isinstance(pattern, Pattern):
            yield f'pattern is {pattern!r:.80}: write one such as Pattern("order", is_order).then("payment", is_paid)'
        if not isinstance(within_s, (int, float)) or isinstance(within_s, bool) or not 0 <= within_s < 1e12:
            yield f"within_s is {within_s!r:.80}: write the most seconds from the first element of a match to its last"
        if type(bolt.max_attempts) is not int or bolt.max_attempts < 1:
            yield f"max_attempts is {bolt.max_attempts!r:.80}: write a whole number above 0"
        if self.bolt_defines("execute"):
            yield "a PatternBolt has no execute(): define match(self, match)"
        if not bolt.in_order:
            yield "a PatternBolt always takes its tuples in order: leave in_order out"

    def open(self, scope: Scope) -> None:
        super().open(scope)
        bolt = self.bolt
        self.attempts = scope.list_editor("_attempts")
        self.matcher = Matcher(bolt.pattern, bolt.element_of if self.bolt_defines("element_of") else None, self.key)
        self.within_s = float(bolt.within_s)
        self.overlap = bool(bolt.overlap)
        self.max_attempts = bolt.max_attempts

    def key(self) -> Any:
        key = self.bolt.key
        return key[0] if len(key) == 1 else key

    def receive(self, tup: Tuple) -> None:
        matcher, time = self.matcher, tup.time
        matcher.look_at(tup)
        before: list[Any] = self.attempts.read()
        kept: list[Any] = []
        has_changed = False
        for attempt in before:
            start: float = attempt[0]
            # Its timer has not fired only if a deploy has shortened within_s.
            after = attempt if time > start + self.within_s else matcher.advanced(attempt)
            if after is attempt:
                kept.append(attempt)
                continue
            has_changed = True
            if after is None:
                continue
            if matcher.waits_for_end or not matcher.is_full(after):
                kept.append(after)
                continue
            self.give(after, time)
            if not self.overlap:
                self.attempts.replace(0, ALL, [])
                return
        if has_changed:
            self.attempts.replace(0, ALL, kept)
        begun = matcher.begun()
        if begun is not None:
            self.begin(begun, tup, len(kept))

    def begin(self, attempt: Any, tup: Tuple, count: int) -> None:
        if not self.matcher.waits_for_end and self.matcher.is_full(attempt):
            self.give(attempt, tup.time)
        elif count >= self.max_attempts:
            problem = f"it begins no attempt, because its key has {count:,} open ones"
            self.scope.send_dead_letter(tup, f"{problem}. Shorten within_s, or raise max_attempts")
        else:
            self.attempts.append(attempt)
            self.scope.set_timer_before(tup.time + self.within_s, OLDEST)

    def give(self, attempt: Any, end: float) -> None:
        match = self.matcher.match_of(attempt)
        match.end = end
        self.scope.callback = "match"
        self.bolt.match(match)

    def on_timer(self, at: float, name: Any) -> None:
        attempt = self.remove_due(at)
        if attempt is not None:
            self.give(attempt, attempt[0] + self.within_s)

    def give_up(self, at: float, name: Any) -> dict[str, Any]:
        """Give up the match for which the callback failed, so that the next ones do not wait for it."""
        return {"attempt": self.remove_due(at)}

    def replay(self, at: float, name: Any, state: dict[str, Any]) -> None:
        self.give(state["attempt"], at)

    def remove_due(self, at: float) -> Any:
        """Remove the attempts whose time is over, up to the first one that this makes a match, which is returned."""
        attempts: list[Any] = self.attempts.read()
        complete: Any = None
        count = 0
        while complete is None and count < len(attempts) and attempts[count][0] + self.within_s <= at:
            if self.matcher.waits_for_end and self.matcher.is_full(attempts[count]):
                complete = attempts[count]
            count += 1
        if complete is not None and not self.overlap:
            count = len(attempts)
        if count > 0:
            self.attempts.replace(0, count, [])
        if count < len(attempts):
            self.scope.set_timer(attempts[count][0] + self.within_s, OLDEST)
        return complete
