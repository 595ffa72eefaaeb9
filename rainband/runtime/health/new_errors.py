"""Tells the errors that began with a deploy from those that the previous version had too. Pure.

An error is old if its component raised the same exception from the same line of code, or with the same message apart
from the data in it. Either is enough, because a deploy may edit the line, and the message may vary with each row.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping

from msgspec.structs import replace

from rainband.errors.kinds import EXECUTE_WINDOW, SERVICE
from rainband.records.heartbeats import ErrorRecord
from rainband.records.record import Record
from rainband.runtime.health.error_causes import NUMBERS, checksum, pattern_of

BLAME_S = 600.0  # an error that first occurs later is not attributed to the deploy
FINGERPRINTS_MAX = 100  # of one component. This also limits the writes to the store
AT_ONCE_S = 60.0  # a wrong address or password fails sooner
PLACE = re.compile(r"(\w+) in (.+):(\d+)")  # see `cause_of`
BAD_RECORD = re.compile(r"dead-lettered a row: (?!.*' task \d).*?: ([A-Z]\w+: .*)")  # its reason, after its origin

FirstSeen = Mapping[str, Mapping[int, float]]
"""When the errors of one version first occurred, in wall time, by component and fingerprint."""


class Blame(Record, frozen=True):
    """A deploy whose errors have dead-lettered rows on their way to a window."""

    good_version: int
    """The version before it, or 0 if all earlier ones only crashed."""
    last_version: int
    """The latest version that had those errors."""
    rows: int
    fingerprints: tuple[int, ...]
    replayable: tuple[str, ...] = ()
    """The bolts that lack only their own dead-lettered windows, which are never late."""
    components: tuple[str, ...] = ()
    """The components that gave up the rows. Empty in a blame that was stored without them."""
    first_run: int = 0
    """The run number (`runtime/host/fencing.py`) with which the first bad version began."""
    end_run: int = 0
    """The run number with which the version after the last bad one began, or 0 while that one runs."""
    causes: tuple[int, ...] = ()
    """Those of its dead letters, as in `TaskCount.letters_by_cause`. Empty in a blame that was stored without them."""


class Deploy(Record, frozen=True):
    """The deploy that started the running version, and what is known about the errors before it."""

    at: float
    """When it was submitted, in wall time."""
    old_errors: tuple[tuple[str, int], ...] = ()
    """The component and fingerprint of each, and of each cause of dead letters."""
    kept_components: tuple[str, ...] = ()
    """The components of both versions. All others count as one, named "", because they may only have been renamed."""
    rollback_to: int = 0
    """The last version that did more than crash, or else the one that it replaced. 0 if it was itself a rollback."""
    needs_old_state: bool = False
    """Whether it may have discarded state, so that only a rollback with state undoes it."""
    letters_before: dict[str, int] = {}
    """The totals of dead letters with which it started, by component."""
    earlier_blame: Blame | None = None
    """An earlier deploy whose dead letters are still missing from the windows."""
    crashed_versions: tuple[int, ...] = ()
    """The latest earlier versions, as far back as they only crashed."""
    outages: tuple[tuple[str, int], ...] = ()
    """The errors of services that began over AT_ONCE_S later, in a callback that had succeeded."""
    first_window_errors: tuple[tuple[str, int], ...] = ()
    """The errors of a bolt's first windows, which may close long after BLAME_S."""
    run: int = 0
    """The run number with which its version began, or 0 if that is not known."""
    blamed_errors: tuple[tuple[str, int], ...] = ()
    """Those of the `old_errors` that were new in the previous version. They are not routine."""
    has_letter_causes: bool = False
    """Whether `old_errors` has the causes of dead letters. It is False if an earlier release stored the deploy."""

    @property
    def good_version(self) -> int:
        """The version to return to, or 0 if there is none."""
        return 0 if self.rollback_to in self.crashed_versions else self.rollback_to

    def had_before(self, component: str, fingerprints: Iterable[int]) -> bool:
        """Whether an earlier version had an error or a dead letter with one of these fingerprints in this component."""
        name = component if component in self.kept_components else ""
        return any((name, fingerprint) in self.old_errors for fingerprint in fingerprints)

    def classify(
        self, errors: Iterable[ErrorRecord], first_seen: FirstSeen, has_succeeded: Callable[[ErrorRecord], bool]
    ) -> Deploy:
        """Add the errors that have just begun to `outages` and `first_window_errors`."""
        outages = set(self.outages)
        window_errors = set(self.first_window_errors)
        for error in errors:
            keys = {(error.component, fingerprint) for fingerprint in fingerprints_of(error)}
            seen = first_seen.get(error.component, {})
            if len(seen) >= FINGERPRINTS_MAX or any(fingerprint in seen for _, fingerprint in keys):
                continue
            if error.code == SERVICE and (error.first_at or error.at) > self.at + AT_ONCE_S and has_succeeded(error):
                outages |= keys
            elif error.callback == EXECUTE_WINDOW and not has_succeeded(error):
                window_errors |= keys
        return replace(self, outages=tuple(sorted(outages)), first_window_errors=tuple(sorted(window_errors)))

    def mark(self, errors: Iterable[ErrorRecord], first_seen: FirstSeen) -> tuple[ErrorRecord, ...]:
        """Return the errors with `is_new` and `after_deploy_s` set."""
        marked = [self._mark(error, first_seen) for error in errors]
        # Without state, a spout reports the rows that it gives up, and names the bolt and its exception.
        unblamed = [error for error in marked if error.code == SERVICE and not error.is_new]
        reasons = [f"'{error.component}' task N: {error.cause.partition(' ')[0]}" for error in unblamed]
        outages = tuple([NUMBERS.sub("N", reason) for reason in reasons])
        return tuple([replace(error, is_new=False) if error.cause.endswith(outages) else error for error in marked])

    def _mark(self, error: ErrorRecord, first_seen: FirstSeen) -> ErrorRecord:
        fingerprints = list(fingerprints_of(error))
        if self.had_before(error.component, fingerprints) or not self.rollback_to or not error.count:
            return replace(error, is_new=False)
        times = first_seen.get(error.component, {})
        first_at = min(error.first_at or error.at, *[times.get(fingerprint, error.at) for fingerprint in fingerprints])
        keys = {(error.component, fingerprint) for fingerprint in fingerprints}
        is_early = first_at <= self.at + BLAME_S or not keys.isdisjoint(self.first_window_errors)
        is_new = is_early and keys.isdisjoint(self.outages)
        return replace(error, is_new=is_new, after_deploy_s=max(0.0, first_at - self.at))


def fingerprints_of(error: ErrorRecord) -> Iterator[int]:
    """Yield everything by which an error is recognized in another version, as checksums, which hold no users' data."""
    texts = [pattern_of(error.error)]
    if place := PLACE.fullmatch(error.cause):
        exception, file, line = place.groups()
        if code := re.search(rf'{re.escape(file)}", line {line}, .*\n    (.+)', error.traceback):
            texts.append(f"{exception} from {code[1]}")
    elif error.cause and not error.code:  # a row that a spout gave up, whose cause has no data
        texts.append(error.cause)
    if bad_record := BAD_RECORD.match(error.error):  # the next one may be in another file
        texts.append(pattern_of(bad_record[1]))
    return map(checksum, texts)
