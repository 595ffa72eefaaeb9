"""`Tap`, which `Running.tap` returns: the tuples of a component while it runs."""

from __future__ import annotations

import secrets
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence

from rainband.errors import UsageError, did_you_mean
from rainband.records.questions import Answer, AskTuples, TappedTuple, TappedTuples
from rainband.topology.plan import ComponentPlan, Plan
from rainband.topology.rows.conditions import Condition

INTERVAL_S = 0.25
IDLE_REQUESTS = 4


class Tap(Iterator[TappedTuple]):
    """An iterator that yields a `TappedTuple` for each tuple as it arrives, returned by `Running.tap`.

    `left_out` counts the tuples that workers did not send, because there were more than 100 in a second. `unread`
    counts those that they did not check, because the tap had already used a tenth of their time. The workers end the
    tap soon after you stop iterating.
    """

    def __init__(
        self,
        request: Callable[[], Sequence[Answer]],
        is_drained: Callable[[], bool],
        pause: Callable[[float], None],
        is_expired: Callable[[], bool],
        count: int | None,
    ) -> None:
        self.left_out = 0
        self.unread = 0
        self._request = request
        self._is_drained = is_drained
        self._pause = pause
        self._is_expired = is_expired
        self._missing = count
        self._found: deque[TappedTuple] = deque()
        self._idle_requests = 0
        self._was_drained = False

    def __next__(self) -> TappedTuple:
        if self._missing == 0:
            raise StopIteration
        while not self._found:
            self._receive(self._request())
            if not self._found:
                if self._is_expired() or self._is_finished():
                    raise StopIteration
                self._pause(INTERVAL_S)
        if self._missing is not None:
            self._missing -= 1
        return self._found.popleft()

    def arrived(self) -> list[TappedTuple]:
        """Return the tuples that have arrived so far, without waiting."""
        self._receive(self._request())
        found, self._found = list(self._found), deque()
        return found

    def _receive(self, answers: Sequence[Answer]) -> None:
        tapped = [answer for answer in answers if isinstance(answer, TappedTuples)]
        self.left_out += sum(answer.left_out for answer in tapped)
        self.unread += sum(answer.unread for answer in tapped)
        self._found.extend(sorted([tup for answer in tapped for tup in answer.tuples], key=lambda tup: tup.at))

    def _is_finished(self) -> bool:
        """Whether the topology is drained. Two checks must say so, because tuples may still be on their way here."""
        self._idle_requests += 1
        if self._idle_requests % IDLE_REQUESTS:
            return False
        drained = self._is_drained()
        finished, self._was_drained = drained and self._was_drained, drained
        return finished


def tap_question(plan: Plan, component: str, where: str, emitted: bool) -> AskTuples:
    """The request that starts a tap. Raises UsageError if the tap could never show a tuple."""
    known = {name: found for name, found in plan.components.items() if not name.startswith("__")}
    if component not in known:
        fix = did_you_mean(component, known) or f"Its components are {', '.join(sorted(known))}"
        raise UsageError(f"{plan.name} has no component {component!r}", fix)
    emitted = emitted or known[component].kind == "spout"
    streams = fields_of_streams(plan.components, known[component], emitted)
    if emitted and not streams:
        raise UsageError(f"{component!r} emits nothing", "Remove the option to see the tuples that it receives")
    if where:
        check_fields(Condition(where), {name for fields in streams for name in fields}, plan)
    return AskTuples(secrets.token_hex(16), component, where, emitted)


def fields_of_streams(
    components: Mapping[str, ComponentPlan], component: ComponentPlan, emitted: bool
) -> list[tuple[str, ...]]:
    """The fields of each stream that the component emits or receives."""
    if emitted:
        return [stream.fields for stream in component.streams.values()]
    return [components[source.component].streams[source.stream].fields for source in component.inputs]


def check_fields(condition: Condition, known: set[str], plan: Plan) -> None:
    """Raises UsageError if the condition uses a field that no tuple has, or that is masked."""
    masked = plan.config.get("topology.tap.mask", ())
    assert isinstance(masked, Sequence)
    for name in sorted(condition.fields):
        if name not in known:
            fix = did_you_mean(name, known) or f"The fields are {', '.join(sorted(known))}. Quote text: \"{name}\""
            raise UsageError(f"no tuple here has a field {name!r}", fix)
        if name in plan.fields_to_mask(masked):
            raise UsageError(f"the field {name!r} is masked by topology.tap.mask", "Use another field")
