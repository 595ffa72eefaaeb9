"""Deletes stored dead letters on request. The deletion is saved with the rest of their task's state."""

from __future__ import annotations

from collections.abc import Sequence

from rainband.records.letters import DiscardLetters, DiscardProgress
from rainband.topology.streams import DEAD_LETTERS
from rainband.worker.letters.kept import decode_letter
from rainband.worker.letters.store import LetterStore


def discard_letters(question: DiscardLetters, stores: Sequence[LetterStore], has_write_failed: bool) -> DiscardProgress:
    """Answer for the `stores` of one worker. `has_write_failed` is about its spouts' positions and packed letters."""
    selected = [(store, letter_id) for store in stores for letter_id in select_ids(question, store)]
    named = tuple([letter_id for _, letter_id in selected]) if question.ids else ()
    if question.is_dry_run:
        return DiscardProgress(question.token, len(selected), named)
    for store, letter_id in selected:
        store.discard(letter_id)
    is_saved = not has_write_failed and all(store.has_saved_discards for store in stores)
    return DiscardProgress(question.token, len(selected), named, is_saved)


def select_ids(question: DiscardLetters, store: LetterStore) -> list[str]:
    """Return the ids of the dead letters in `store` that the question is about."""
    stored = store.kept[DEAD_LETTERS]
    candidates = stored.keys() & question.ids if question.ids else stored.keys()
    ids = [letter_id for letter_id in candidates if letter_id <= question.until]
    if question.component:
        return [letter_id for letter_id in ids if decode_letter(stored[letter_id]).concerns(question.component)]
    return ids
