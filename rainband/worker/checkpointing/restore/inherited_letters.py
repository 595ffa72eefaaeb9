"""Gives a worker that starts its sealed letters: those of its checkpoint, and at a deploy those in its host's files.

A host has files if the topology had no state before, or ran on 0.18.0. They are deleted once a checkpoint has their
letters. Each sealed file names its `origin`, so a crash between those two steps repeats no letter.
"""

from __future__ import annotations

from functools import cached_property

from msgspec.structs import replace

from rainband.errors import StoreError
from rainband.records.checkpoints import Checkpoint, SealedFile
from rainband.runtime.checkpoints.files import LETTERS, UNREAD, read_chain
from rainband.runtime.checkpoints.key_edits import decode_edit
from rainband.runtime.checkpoints.key_group_assignments import list_sealed_files
from rainband.runtime.checkpoints.pieces import DamagedFile, head_of, only_records
from rainband.runtime.compatibility.mapping import StateMapping
from rainband.topology.plan import Plan
from rainband.topology.streams import DEAD_LETTERS, LATE
from rainband.worker.checkpointing.protocol import WorkerCheckpoints
from rainband.worker.checkpointing.restore.edited_keys import KeyEditor
from rainband.worker.checkpointing.restore_point import RestorePoint
from rainband.worker.letters.fitting import rename_component, rename_owner
from rainband.worker.letters.overflow import HostFile, OverflowFiles
from rainband.worker.letters.sealed import SealedLetter, encode_letters, read_letters, seal_letter, with_sizes


class LetterHeir:
    """Fills the sealed letters of one worker. Its methods raise StoreError."""

    def __init__(self, checkpoints: WorkerCheckpoints, point: RestorePoint) -> None:
        self._chain = checkpoints.chain
        self._sealed = checkpoints.sealed
        self._point = point
        self._start = point.checkpoint or Checkpoint(0, 0, ())

    def inherit(self) -> None:
        """Keep or link the checkpoint's files. They are read only if keys are deleted, or components are renamed."""
        for entry, pieces in list_sealed_files(self._start, self._point.plan, self._point.tasks):
            try:
                if self._editors or self._new_owners or self._new_names:
                    before = read_letters(pieces, self._point.read)
                    if (letters := self._convert(before)) != before:
                        self._store(entry, letters)
                        continue
                self._adopt(entry, pieces)
            except DamagedFile as error:  # an earlier checkpoint would name the same file
                self._sealed.report_loss(entry, error.message)

    def take_over(self, host_files: OverflowFiles) -> None:
        """Seal the letters of the host's files, unless this is only a restart."""
        origins = {entry.origin for part in self._start.parts for entry in part.sealed}
        is_restart = self._point.checkpoint is not None and not self._point.is_savepoint
        try:
            for kind in (DEAD_LETTERS, LATE):
                for file in host_files.list_files(kind):
                    self._point.surroundings.still_restoring()
                    origin = file.compute_digest()
                    if origin in origins or not is_restart:
                        entry = SealedFile(kind, origin=origin)
                        if origin in origins or not self._seal(file, entry):
                            self._sealed.include(entry, ())  # it only says that the host's file is to be deleted
                        host_files.retire(file, origin)
        except OSError as error:
            raise StoreError(f"cannot read the letters in {host_files.folder}: {error.strerror or error}") from None

    def _seal(self, file: HostFile, entry: SealedFile) -> bool:
        """Return whether any of its letters remain."""
        kept = [line.decode() for line in file.read() if line.id not in self._stored_ids]
        since = min([letter.at for letter in kept], default=0.0)
        letters = self._convert(list(map(seal_letter, kept)))
        self._store(replace(entry, since=since), letters)
        return bool(letters)

    def _name_next_file(self) -> str:
        return f"{self._chain.name}-inherited-letters{len(self._sealed.files)}"

    def _adopt(self, entry: SealedFile, pieces: tuple[str, ...]) -> None:
        if not pieces[0].startswith(self._chain.prefix):
            names = tuple([f"{self._name_next_file()}.{number}" for number in range(len(pieces))])
            if sum(map(self._point.adopt, pieces, names)) < entry.bytes:
                raise DamagedFile(f"the state file {pieces[-1]} is damaged or missing")
            pieces = names
        self._sealed.include(entry, pieces)

    def _store(self, entry: SealedFile, letters: list[SealedLetter]) -> None:
        """Write a file at once, because memory may not hold all of them until the first checkpoint."""
        if letters:
            pieces = dict(filter(None, self._chain.in_pieces(self._name_next_file(), [encode_letters(letters)])))
            for name, data in pieces.items():
                self._point.files.adopt(name, data.__bytes__, None)
            self._sealed.include(with_sizes(entry, letters), list(pieces))

    # What the deploy changes

    @cached_property
    def _editors(self) -> list[KeyEditor]:
        edits = [decode_edit(self._point.read(digest)) for digest in self._start.edits]
        return [KeyEditor(edit, Plan.decode(self._start.plan)) for edit in edits if None in edit.changes.values()]

    @cached_property
    def _mapping(self) -> StateMapping | None:
        return StateMapping(self._start, self._point.plan) if self._point.is_savepoint else None

    @cached_property
    def _new_names(self) -> dict[str, str]:
        if (mapping := self._mapping) is None:
            return {}
        return {old: new for old in mapping.old.components if (new := rename_component(mapping, old)) != old}

    @cached_property
    def _new_owners(self) -> dict[str, str]:
        if (mapping := self._mapping) is None:
            return {}
        return {old: new for old in mapping.old.components if (new := rename_owner(mapping, old)) != old}

    def _convert(self, letters: list[SealedLetter]) -> list[SealedLetter]:
        return [self._rename(one) for one in letters if not any(editor.deletes(one) for editor in self._editors)]

    def _rename(self, letter: SealedLetter) -> SealedLetter:
        if not (self._new_owners or self._new_names):
            return letter
        kept = letter.decode()
        kept.component = self._new_owners.get(kept.component, kept.component)
        kept.source = self._new_names.get(kept.source, kept.source)
        kept.consumer = self._new_names.get(kept.consumer, kept.consumer)
        return seal_letter(kept)

    @cached_property
    def _stored_ids(self) -> set[str]:
        """The ids in the savepoint's stores. 0.18.0 wrote a letter to a file only after a checkpoint had it."""

        def read_without_tables(name: str) -> bytes:
            return only_records(self._point.read(name), lambda body: head_of(body) is None)

        stored: dict[str, bool] = {}
        for part in self._start.parts:
            names = part.without_sealed().files[part.disk.rest_from if part.disk else 0 :]
            for _, table, rows in read_chain(names, read_without_tables):
                if table in (LETTERS, UNREAD):
                    stored.update({letter_id: data is not None for letter_id, data in rows})
        return {letter_id for letter_id, is_stored in stored.items() if is_stored}
