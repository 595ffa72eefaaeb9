"""Lists, replays and discards the dead letters and late rows that the workers of a topology keep."""

from __future__ import annotations

import heapq
import re
import secrets
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from math import inf
from operator import attrgetter

import msgspec
from msgspec.structs import replace

from rainband.client.monitoring.letter_replay import Generation, ReplayRound, ReplayTally, keyed_sinks_below
from rainband.errors import NeedsConsent, NotReached, UsageError, did_you_mean
from rainband.records.letters import (
    EXAMPLES_MAX,
    GROUPS_MAX,
    AskLetters,
    Discarded,
    DiscardLetters,
    DiscardProgress,
    LetterGroup,
    LettersFound,
    Replayed,
    ReplayLetters,
    ReplayProgress,
    StoredLetter,
    StoredLetters,
)
from rainband.records.placement import TopologyStatus
from rainband.records.questions import Answer, Question
from rainband.records.statistics import Statistics, TopologySummary
from rainband.topology.plan import Plan

PAGE = 2000
STUCK_S = 60.0
LETTER_ID = re.compile(r"[0-9a-f]{11}(-[0-9a-f]+)+(\.[0-9]+)*")  # a copy of a broadcast's letter has a suffix
CHANGING = (TopologyStatus.REBALANCING, TopologyStatus.REPLACING)

Ask = Callable[[Question], dict[str, Answer]]
"""Returns the answers by worker ("host:port pid N")."""


class MergedPages:
    """Merges the workers' pages into one list of up to `limit` letters, which are the oldest or the `newest`."""

    def __init__(self, limit: int | None, newest: bool) -> None:
        self._limit = limit
        self._newest = newest
        self._letters: list[StoredLetter] = []
        self.shortened: set[str] = set()  # the ids of the letters whose values are cut

    def add(self, pages: Sequence[LettersFound]) -> str | None:
        """Add one page of each worker. Returns the id after which the next pages begin, or None if none are needed."""
        self.shortened.update(*[page.shortened for page in pages])
        # Beyond the end of one worker's page, its letters would be missing.
        ends = [page.letters[-1].id for page in pages if page.has_more and page.letters]
        end = max(ends, default=None) if self._newest else min(ends, default=None)
        for letter in heapq.merge(*[page.letters for page in pages], key=attrgetter("id"), reverse=self._newest):
            self._letters.append(letter)
            if letter.id == end:
                break
        is_full = self._limit is not None and len(self._letters) >= self._limit
        return None if is_full else end

    def list_oldest_first(self) -> list[StoredLetter]:
        letters = self._letters[: self._limit]
        return letters[::-1] if self._newest else letters


class LetterClient:
    """The letters of one `component` of a topology, or with '' those of all."""

    def __init__(
        self, ask: Ask, summary: Callable[[], TopologySummary], statistics: Callable[[], Statistics], component: str
    ) -> None:
        self.ask = ask
        self.summary = summary
        first = summary()
        self.plan = Plan.decode(first.plan)
        self._unreached_hosts = first.unreached_hosts  # before the listing, which would miss a file that arrives later
        self.statistics = statistics
        self.component = component
        self.silent: set[str] = set()

    def stored(
        self, late: bool, limit: int | None, newest: bool = False, by_error: bool = False, whole: bool = False
    ) -> StoredLetters:
        """Up to `limit` of the oldest letters, or of the `newest`. Either way, the oldest of them comes first.

        The values of a very large letter are cut, unless they must be `whole`.
        """
        newest = newest and bool(limit)
        count = PAGE if limit is None else min(limit, PAGE)
        pages = self._pages(late, "", count, newest, by_error)
        kept = self._kept(pages)
        listing = MergedPages(limit, newest)
        after = listing.add(pages)
        while after is not None:
            after = listing.add(self._pages(late, after, count, newest))
        letters = listing.list_oldest_first()
        if whole:
            letters = self._fetch_shortened(late, letters, listing.shortened)
        overflowed = sum([page.overflowed for page in pages])
        of_others = sum([page.of_others for page in pages])
        groups = merge_groups([group for page in pages for group in page.groups])
        silent = tuple(sorted(self.silent))
        return StoredLetters(
            letters=tuple(letters),
            kept=kept.total() + overflowed,
            evicted=overflowed,
            silent=silent,
            groups=groups,
            of_others=of_others,
            unreached_hosts=self._unreached_hosts,
        )

    def _fetch_shortened(self, late: bool, letters: list[StoredLetter], shortened: set[str]) -> list[StoredLetter]:
        """Replace each letter whose id is in `shortened` with the whole one, or leave it out if it is gone."""
        fetched = [self._fetch(late, letter.id) if letter.id in shortened else letter for letter in letters]
        return [letter for letter in fetched if letter is not None]

    def _fetch(self, late: bool, letter_id: str) -> StoredLetter | None:
        """Fetch a large letter in pieces. Returns None if it has been replayed or discarded since it was listed."""
        data = bytearray()
        while True:
            answers = self.ask(AskLetters(secrets.token_hex(16), late, piece_of=letter_id, offset=len(data)))
            pieces = [answer for answer in answers.values() if isinstance(answer, LettersFound) and answer.piece]
            if not pieces:
                self._require_all(list(answers.values()))
                return None
            data += pieces[0].piece
            if not pieces[0].has_more:
                return msgspec.msgpack.decode(data, type=StoredLetter)

    def replay(
        self, force: bool, now: Callable[[], float], started_over_at: float = 0.0, out_of_order: bool = False
    ) -> Replayed:
        """Replay the dead letters, and return when a checkpoint has them all. Without `force`, it takes no risks."""
        pages = self._pages(False, "", 0)
        self._require_all(pages)
        kept = self._kept(pages)
        tally = ReplayTally(kept, sum([page.overflowed for page in pages]), self.generation())
        risks = self._list_replay_risks(kept, started_over_at)
        if risks and not force:
            raise NeedsConsent("; ".join(risks), "To replay them anyway, pass --yes, or force=True")
        question = ReplayLetters("", secrets.token_hex(16), self.component, out_of_order)
        before = self.statistics()
        deadline = inf
        while True:
            latest, statistics = self._ask_to_replay(question)
            is_alive = tally.add(latest)
            if latest.is_last:
                return tally.sum_up(latest, before, statistics)
            if is_alive:
                deadline = now() + self._patience_s
            elif now() > deadline:
                name = self.plan.name
                fix = f"No dead letter is lost or replayed twice if you try again. See: rainband errors {name}"
                raise NotReached(f"{name}: the replay is not making progress", fix)

    def _list_replay_risks(self, kept: Counter[str], started_over_at: float) -> list[str]:
        name = self.plan.name
        risks = []
        if started_over_at and any(oldest.at < started_over_at for oldest in self.stored(False, 1).letters):
            risks.append(f"some rows were dead-lettered before {name} read its sources again, so they may count twice")
        if sinks := keyed_sinks_below(self.plan, kept):
            risks.append(f"replayed rows may replace newer rows of the same key in {', '.join(map(repr, sinks))}")
        return risks

    def _ask_to_replay(self, question: ReplayLetters) -> tuple[ReplayRound, Statistics]:
        """Have the workers replay some more letters. Returns their answers, and the statistics right after them."""
        generation = self.generation()
        answers = self.ask(replace(question, token=secrets.token_hex(16)))
        statistics = self.statistics()
        latest = ReplayRound(
            progress={worker: answer for worker, answer in answers.items() if isinstance(answer, ReplayProgress)},
            generation=generation if self.generation() == generation else None,
            is_changing=statistics.status in CHANGING,
            workers=workers_of(statistics),
        )
        return latest, statistics

    def discard(self, ids: Iterable[str] | None, until: str | None, late: bool, now: Callable[[], float]) -> Discarded:
        """Delete the selected letters, and return when no crash can bring them back. A mistake deletes nothing."""
        name = self.plan.name
        named = check_ids(() if ids is None else ids)
        check_ids([until] if until else [])
        pages = self._pages(late, "", 1, newest=True)
        self._require_all(pages)
        self._kept(pages)
        if ids is not None and not named:
            return Discarded()
        newest = max([letter.id for page in pages for letter in page.letters], default="")
        until = newest if until is None else min(until, newest)
        question = DiscardLetters("", secrets.token_hex(16), until, self.component, named)
        if late:
            question = replace(question, until="", late_until=until)
        selected = self._ask_to_discard(replace(question, is_dry_run=True))
        self._require_all(selected)
        if unknown := set(question.ids).difference(*[answer.ids for answer in selected]):
            owner = f"{self.component!r:.80} of {name}" if self.component else name
            noun, option = ("late row", " --late") if late else ("dead letter", "")
            message = f"{owner} has no {noun} with the id {min(unknown)!r:.80}, so nothing was discarded"
            raise UsageError(message, f"List the ids with: rainband dead-letters {name}{option}")
        if count := sum([answer.count for answer in selected]):
            self._repeat_until_saved(question, now)
        return Discarded(count)

    def _repeat_until_saved(self, question: DiscardLetters, now: Callable[[], float]) -> None:
        """A crash or a deploy may bring the letters back before that, and the next question deletes them again."""
        deadline = now() + self._patience_s
        fewest = inf
        while now() < deadline:
            generation = self.generation()
            answers = self._ask_to_discard(question)
            if (left := sum([answer.count for answer in answers])) < fewest:  # large files take many questions
                fewest = left
                deadline = now() + self._patience_s
            saved = [answer for answer in answers if answer.is_saved]
            statistics = self.statistics()
            is_settled = statistics.status not in CHANGING and self.generation() == generation
            if is_settled and len(saved) >= max(1, workers_of(statistics)):
                return
        name = self.plan.name
        message = f"{name}: the discard has not been saved yet, so a crash may bring the dead letters back"
        raise NotReached(message, f"See: rainband health {name}")

    def _ask_to_discard(self, question: DiscardLetters) -> list[DiscardProgress]:
        answers = self.ask(replace(question, token=secrets.token_hex(16)))
        return [answer for answer in answers.values() if isinstance(answer, DiscardProgress)]

    def _require_all(self, answers: Sequence[Answer]) -> None:
        if len(answers) < workers_of(self.statistics()):
            raise NotReached(f"{self.plan.name}: not all workers have responded", "Wait until they are all running")

    @property
    def _patience_s(self) -> float:
        return STUCK_S + float(str(self.plan.config.get("topology.checkpoint.interval.secs", 0)))

    def generation(self) -> Generation:
        """Return a value that changes whenever the workers forget how many letters they have replayed."""
        summary = self.summary()
        return summary.topology_id, summary.assignment.generation if summary.assignment is not None else 0

    def _pages(
        self, late: bool, after: str, count: int, newest: bool = False, by_error: bool = False
    ) -> list[LettersFound]:
        answers = self.ask(AskLetters(secrets.token_hex(16), late, self.component, after, count, newest, by_error))
        if not answers:
            name = self.plan.name
            fix = f"They are not lost. Wait until the workers are running, or see: rainband errors {name}"
            raise NotReached(f"{name}: the dead letters are stored on the workers, and none responded", fix)
        heard = {worker.split(" ")[0] for worker in answers}
        self.silent |= {f"{worker.host}:{worker.port}" for worker in self.statistics().workers} - heard
        return [answer for answer in answers.values() if isinstance(answer, LettersFound)]

    def _kept(self, pages: list[LettersFound]) -> Counter[str]:
        """The number of stored letters by component. One that the topology no longer has may still have letters."""
        kept = sum([Counter(page.kept) for page in pages], Counter[str]())
        has_letters = bool(kept) or any(page.overflowed for page in pages)
        if self.component and not has_letters and self.component not in self.plan.components:
            fix = did_you_mean(self.component, self.plan.components)
            raise UsageError(f"{self.plan.name} has no component {self.component!r:.80}", fix)
        return kept


def check_ids(ids: Iterable[str]) -> tuple[str, ...]:
    """Return the ids as a tuple. Raises UsageError for anything that is not the id of a letter."""
    if isinstance(ids, str):
        raise UsageError("ids must be a list, not a string", "Pass ids=[letter.id]")
    listed = tuple(ids)
    for letter_id in listed:
        if not LETTER_ID.fullmatch(str(letter_id)):
            message = f"{letter_id!r:.80} is not the id of a dead letter, so nothing was discarded"
            raise UsageError(message, "Copy the id from the list of dead letters")
    return listed


def merge_groups(groups: Iterable[LetterGroup]) -> tuple[LetterGroup, ...]:
    """Add up the groups of all workers. The largest comes first."""
    merged: dict[tuple[str, str], LetterGroup] = {}
    for group in groups:
        if other := merged.get((group.component, group.pattern)):
            examples = heapq.nlargest(EXAMPLES_MAX, [*group.examples, *other.examples], key=attrgetter("id"))
            group = replace(group, count=group.count + other.count, examples=tuple(examples))
        merged[group.component, group.pattern] = group
    return tuple(heapq.nlargest(GROUPS_MAX, merged.values(), key=attrgetter("count")))


def workers_of(statistics: Statistics) -> int:
    """How many workers have tasks."""
    return statistics.workers_wanted - statistics.slots_missing
