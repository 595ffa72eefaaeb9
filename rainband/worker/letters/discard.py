"""Deletes stored dead letters on request. The deletion is saved with the rest of their task's state."""

from __future__ import annotations

from collections.abc import Sequence

from rainband.records.letters import DiscardLetters, DiscardProgress
from rainband.topology.plan import Plan
from rainband.topology.streams import DEAD_LETTERS
from rainband.worker.letters.kept import decode_letter
from rainband.worker.letters.store import LetterStore


def discard_letters(
    question: DiscardLetters, stores: Sequence[LetterStore], plan: Plan, has_write_failed: bool
) -> DiscardProgress:
    """Answer for the `stores` of one worker. `has_write_failed` is about its spouts' positions and packed letters."""
    selected = [(store, letter_id) for store in stores for letter_id in select_ids(question, store, plan)]
    named = tuple([letter_id for _, letter_id in selected]) if question.ids else ()
    if question.is_dry_run:
        return DiscardProgress(question.token, len(selected), named)
    for store, letter_id in selected:
        store.discard(letter_id)
    is_saved = not has_write_failed and all(store.has_saved_discards for store in stores)
    return DiscardProgress(question.token, len(selected), named, is_saved)


def select_ids(question: DiscardLetters, store: LetterStore, plan: Plan) -> list[str]:
    """Return the ids of the dead letters in `store` that the question is about."""
    stored = store.kept[DEAD_LETTERS]
    candidates = stored.keys() & question.ids if question.ids else stored.keys()
    ids = [letter_id for letter_id in candidates if letter_id <= question.until]
    if question.component:
        letters = (decode_letter(stored[letter_id]) for letter_id in ids)
        return [letter.id for letter in letters if letter.failed_in(plan) == question.component]
    return ids
