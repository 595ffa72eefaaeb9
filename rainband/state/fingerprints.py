"""Tells whether new code has changed a class that is stored in state."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pkgutil import resolve_name

from rainband.core.fingerprints.classes import can_change, fingerprint_class, name_of
from rainband.models import field_names
from rainband.records.checkpoints import StoredClass
from rainband.state.pickles import Reducers, own_hooks


class StoredClasses:
    """The classes in the tables of one worker. All its rows must be pickled with `reducers`."""

    def __init__(self) -> None:
        self.reducers = Reducers()
        self._by_name: dict[str, StoredClass] = {}
        self._are_known = True

    def inherit(self, classes: Mapping[str, StoredClass] | None) -> None:
        """Rows with these classes were taken over without being decoded. None stands for unknown classes."""
        self._are_known &= classes is not None
        self._by_name.update(classes or {})

    def by_name(self) -> dict[str, StoredClass] | None:
        """None if some classes are unknown."""
        for kind in filter(can_change, list(self.reducers)):
            if name_of(kind) not in self._by_name and class_named(name_of(kind)) is kind:
                fingerprint = fingerprint_class(kind, own_hooks(kind))
                self._by_name[name_of(kind)] = StoredClass(fingerprint, field_names(kind))
        return dict(self._by_name) if self._are_known else None


def changed_classes(classes: Mapping[str, StoredClass]) -> Iterator[type | None]:
    """Those classes that are different in the code of this process. None stands for one that is gone."""
    for name, stored in classes.items():
        kind = class_named(name)
        if kind is None or fingerprint_class(kind, own_hooks(kind)) != stored.fingerprint:
            yield kind


def class_named(name: str) -> type | None:
    try:
        kind = resolve_name(name)
    except Exception:  # importing a module may raise anything
        return None
    return kind if isinstance(kind, type) else None
