"""Watches a version that has just been deployed, and undoes the deploy if that version fails."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from math import sqrt
from typing import NamedTuple

from rainband.client.running import Running
from rainband.client.savepoints import Adjustments
from rainband.errors import NotReached, Refused
from rainband.records.deploys import Version
from rainband.records.health import Finding, Verdict
from rainband.records.heartbeats import ErrorRecord
from rainband.records.statistics import ComponentStatistics, Statistics
from rainband.runtime.health.trends import MANY_ROWS
from rainband.topology.plan import Plan

FAILING_S = 5.0  # a source may be away for a moment after a start
GROWTH = 10  # of a component's share of dead letters, from which a deploy is not verified
STANDARD_ERRORS = 3  # by which a sample's share may be off by chance

Shares = dict[tuple[str, bool], float]
"""The shares of bad rows, by component and by whether they are late instead of failed."""


class LetterGrowth(NamedTuple):
    """A component's dead letters since a deploy, and their share of its rows now and before."""

    rows: int
    share: float
    share_before: float


def why_failing(now: Statistics, shares_before: Shares | None = None) -> str:
    """The reason, or "". Health gives a bolt some time, but new code that has only failed so far has not passed."""
    for finding in now.health.findings:
        if finding.verdict is Verdict.FAILING and not was_as_bad(finding, now, shares_before or {}):
            return finding.text
    return only_failures(now)


def collect_shares(before: Statistics, renamed: Mapping[str, str]) -> Shares:
    """Return the shares of bad rows with which a version ended, under the next version's names."""
    shares = {}
    for name, component in before.components.items():
        if component.new_dead_letters:  # it may have had no rows in its last minute
            shares[renamed.get(name, name), False] = share_of(component.new_dead_letters, component)
    for finding in before.health.findings:
        if finding.share:
            bad_rows, rows = count_sample(finding, before)
            key = renamed.get(finding.component, finding.component), finding.kind == "late_rows"
            shares[key] = max(shares.get(key, 0.0), finding.share, bad_rows / rows)
    return shares


def count_sample(finding: Finding, now: Statistics) -> tuple[int, float]:
    """Return the bad rows behind the share of a finding, and all rows among which they were."""
    if finding.kind in ("dead_letters", "late_rows"):
        return finding.rows, finding.rows / finding.share
    component = now.components[finding.component]  # the share of failures is that of the last seconds only
    return component.failed, max(component.acked + component.failed, 1)


def was_as_bad(finding: Finding, now: Statistics, shares_before: Shares) -> bool:
    """Whether a finding is about a share of bad rows that the previous version had too, give or take chance."""
    if finding.blames_deploy or not finding.share:
        return False
    bad_rows, rows = count_sample(finding, now)
    share_before = min(1.0, shares_before.get((finding.component, finding.kind == "late_rows"), 0.0))
    chance = STANDARD_ERRORS * sqrt(rows * share_before * (1 - share_before))
    return bad_rows <= rows * share_before + chance


def only_failures(now: Statistics) -> str:
    """A sentence about a component that has raised errors and finished nothing, or ""."""
    broken = [name for name, one in now.components.items() if one.errors and not (one.acked or one.emitted)]
    # A dead letter is finished too, and health judges their share. `dead_letters` would include earlier versions.
    broken = [name for name in broken if not any(stream.emitted for stream in now.streams if stream.component == name)]
    return f"Every call to `{broken[0]}` has failed." if broken else ""


def idle_bolts(now: Statistics) -> list[str]:
    """The bolts that no row has reached, so that nothing is known about their code."""
    return sorted([name for name, one in now.components.items() if one.kind == "bolt" and not one.executed])


def find_unclosed_windows(now: Statistics) -> list[str]:
    """Return the bolts with windows of which none has closed, so that nothing is known about their results."""
    bolts = [bolt for bolt in now.components.values() if bolt.has_windows]
    return sorted([bolt.component for bolt in bolts if not (bolt.windows_succeeded or bolt.windows_failed)])


def count_rows(findings: Iterable[Finding]) -> int:
    return sum(finding.blamed_rows or finding.rows for finding in findings)


def count_blamed_rows(blamed: list[Finding], now: Statistics, errors: Sequence[ErrorRecord]) -> int:
    """Count the rows of these findings. Where trees fail, estimate them without retries and older errors."""
    bolts = {name: bolt for name, bolt in now.components.items() if bolt.kind == "bolt" and bolt.errors}
    suspects = {error.component for error in errors if error.is_new} & bolts.keys()
    if now.checkpoints or not now.failed or not suspects:
        return count_rows(blamed)
    # Error records are throttled, so they only apportion the exact count of the bolts that have new ones.
    records = [error for error in errors if error.component in suspects]
    share = sum(error.count for error in records if error.is_new) / sum(error.count for error in records)
    share *= sum(bolts[name].errors for name in suspects) / sum(bolt.errors for bolt in bolts.values())
    # That share is off if older errors pass on a retry. A spout's reports name the bolt, but lack rows in retries.
    given_up = sum(error.count for error in errors for name in suspects if error.is_new and f"'{name}'" in error.cause)
    if given_up >= MANY_ROWS:  # enough for the verdict
        return min(count_rows(blamed), given_up)
    return min(count_rows(blamed), max(given_up, round((now.failed - now.replayed) * share)))


def find_letter_growth(
    before: Statistics, now: Statistics, plan: Plan, renamed: Mapping[str, str]
) -> dict[str, LetterGrowth]:
    """Return the components of `plan` whose share of dead letters has grown tenfold, with at least ten rows."""
    shares_before = {
        renamed.get(name, name): share_of(max(1, component.new_dead_letters or 0), component)
        for name, component in before.components.items()
    }
    # A new component may be a removed one under another name. Otherwise it had no dead letter in all earlier rows.
    removed = [share for name, share in shares_before.items() if name not in plan.components]
    share_of_new = max(removed or [min([share_of(1, old) for old in before.components.values()], default=1.0)])
    growth = {}
    for name, component in now.components.items():
        # A row that is replayed further up may fail here for the first time.
        above = [other for other in now.components.values() if name in plan.downstream(other.component)]
        letters = (component.new_dead_letters or 0) - sum(other.letters_replayed for other in above)
        share_before = shares_before.get(name, share_of_new)
        if letters >= MANY_ROWS and round(share_of(letters, component) / share_before, 6) >= GROWTH:
            growth[name] = LetterGrowth(letters, share_of(letters, component), share_before)
    return growth


def share_of(letters: int, component: ComponentStatistics) -> float:
    """Return the share of `letters` in the rows that a component has finished, without retries and replays."""
    if component.kind == "spout":
        rows = component.acked + letters
    else:
        rows = component.acked + component.failed - component.letters_replayed
    return letters / max(letters, rows)


def find_blamed(now: Statistics) -> list[Finding]:
    """Return the findings that blame the deploy."""
    return [finding for finding in now.health.findings if finding.blames_deploy or finding.rollback_to]


def worst_blame(now: Statistics, earlier: list[Finding]) -> list[Finding]:
    """The findings that health blames on the deploy `now`, or the `earlier` ones if those had more rows."""
    return max(find_blamed(now), earlier, key=count_rows)


def watch(running: Running, seconds: float, shares_before: Shares | None = None) -> tuple[str, list[Finding]]:
    """Return why the topology has failed for FAILING_S within `seconds` or fails at their end, or "" if it has passed.

    Also returns the worst that health has blamed on the deploy meanwhile, because health forgets rows after a minute.
    """
    since: list[float] = []
    blamed: list[Finding] = []

    def keeps_failing(now: Statistics) -> bool:
        blamed[:] = worst_blame(now, blamed)
        since[:] = (since or [now.uptime_s]) if why_failing(now, shares_before) else []
        return bool(since) and now.uptime_s >= since[0] + FAILING_S

    try:
        return why_failing(running.wait_until(keeps_failing, seconds), shares_before), blamed
    except NotReached:
        return why_failing(running.statistics(), shares_before), blamed


def undo(
    running: Running, before: Plan, renamed: Mapping[str, str], *, has_dropped: bool, reason: str = ""
) -> tuple[Version, bool]:
    """Return to the version `before`. Returns it, and whether it has also returned to its earlier state.

    The current state is better, because sinks then repeat nothing. But it lacks what the deploy has dropped.
    The earlier state is no option if it lacks rows that their source has forgotten, or changes that calls have made.
    """
    failed, back = Plan.decode(running.summary().plan), {new: old for old, new in renamed.items()}
    earlier_states = {name: component.states for name, component in before.components.items()}
    added = [
        name
        for name, component in failed.components.items()
        if back.get(name, name) not in before.components
        # Dropping a whole bolt would also drop a state that has moved into it.
        if not any(f"{name}.{state}" in back for state in component.states)
    ]
    added += [
        f"{name}.{state}"
        for name, component in failed.components.items()
        for state in component.states
        if name not in added and f"{name}.{state}" not in back
        if state not in earlier_states.get(back.get(name, name), {})
    ]
    can_go_back = running._can_go_back() and not failed.is_changed_by_calls
    if not (has_dropped and can_go_back):
        try:
            adjustments = Adjustments(added, back, settled=tuple(back))
            return running._roll_back(adjustments=adjustments, undoes_submit=True, reason=reason), False
        except Refused as error:
            if not can_go_back:
                command = f"rainband rollback {running.name} --with-state --force"
                raise Refused(error.message, f"Deploy a fix. To lose the rows since the deploy: {command}") from None
    return running._roll_back(with_state=True, undoes_submit=True, reason=reason), True
