"""Gives each class of a key one encoded form, in all workers and in all versions of a job.

Keys are grouped, and state is found, by their encoded bytes. Into each key that is a named tuple, a dataclass or the
like, Beam puts a pickle of its class. For a class that cannot be imported, that pickle differs from process to process.
So the submit chooses the form of each class, and workers give it to Beam's coder in place of the pickle.
"""

from __future__ import annotations

import dataclasses
import enum
import re
import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import apache_beam as beam
from apache_beam.coders import coder_impl
from apache_beam.internal import cloudpickle_pickler
from apache_beam.internal.cloudpickle import cloudpickle
from apache_beam.options.pipeline_options import PipelineOptions

from rainband import Bolt, Spout, UsageError
from rainband.beam.stages import KeyClass

CODE = (beam.DoFn, beam.PTransform, beam.CombineFn, PipelineOptions, Spout, Bolt)
FORM = re.compile(r"<class [^<>]*>|QlpoOTFBWSZTW[A-Za-z0-9+/]+=*")
"""The form that a submit has chosen, or Beam's: a pickle, compressed with bzip2, in base64."""


def name_of_class(kind: type) -> str:
    """Such as 'shop.Key(name, size)'. The fields belong to it, because a key has their values in this order."""
    fields = getattr(kind, "_fields", ())
    if dataclasses.is_dataclass(kind):
        fields = [field.name for field in dataclasses.fields(kind) if field.init]
    name = re.sub(r"^BeamSchema_\w+", "BeamSchema", kind.__name__)  # Beam gives the class of a schema a random name
    return f"{kind.__module__}.{name}({', '.join(fields)})"


def can_be_key(kind: object) -> bool:
    if not isinstance(kind, type) or issubclass(kind, CODE):
        return False
    if dataclasses.is_dataclass(kind):
        return bool(kind.__dataclass_params__.frozen)  # type: ignore[attr-defined]
    is_named_tuple = issubclass(kind, tuple) and hasattr(kind, "_fields")
    return is_named_tuple or issubclass(kind, enum.Enum) or hasattr(kind, "__setstate__")


def key_classes(project: Path | None) -> list[KeyClass]:
    """The classes that keys may have: those that were pickled with the pipeline, and those of the project's modules."""
    found, counts = [], Counter[str]()
    # If a program defines a class again, the newest one is in this pipeline. It gets the plain name.
    pickled = reversed(list(cloudpickle._DYNAMIC_CLASS_TRACKER_BY_CLASS))
    for kind in dict.fromkeys(filter(can_be_key, (*pickled, *classes_of_modules(project)))):
        name = name_of_class(kind)
        with suppress(Exception):  # then Beam cannot encode it either
            data = cloudpickle_pickler.dumps(kind)
            counts[name] += 1
            name += f" #{counts[name]}" * (counts[name] > 1)
            # Beam pickles an importable class by its name, which is the same everywhere.
            is_importable = cloudpickle._should_pickle_by_reference(kind)
            form = data if is_importable else f"<class {name}>".encode("ascii", "xmlcharrefreplace")
            found.append(KeyClass(name, form, b"" if is_importable else data))
    return found


def classes_of_modules(project: Path | None) -> Iterator[type]:
    for name, module in list(sys.modules.items()):
        file = str(getattr(module, "__dict__", {}).get("__file__"))
        is_own = project is not None and file.startswith(f"{project}/") and "site-packages" not in file
        if name == "__main__" or (is_own and name.partition(".")[0] != "rainband"):
            yield from (kind for _, kind in classes_in(module, name))


def classes_in(owner: object, module: str, prefix: str = "") -> Iterator[tuple[str, type]]:
    """The classes of a module that elements may have, each after the classes in which it is nested."""
    for name, kind in list(vars(owner).items()):
        is_own = isinstance(kind, type) and kind.__module__ == module
        if is_own and (not prefix or kind.__qualname__ == prefix + name):
            inner = list(classes_in(kind, module, f"{prefix}{name}."))
            if inner or not issubclass(kind, CODE):
                yield from [(prefix + name, kind), *inner]


def name_in(form: bytes) -> str | None:
    """The name of the class that Beam has pickled by value in this form. None for any other form."""
    with suppress(Exception):
        kind = cloudpickle_pickler.loads(form)
        if not cloudpickle._should_pickle_by_reference(kind):
            return name_of_class(kind)
    return None


class Forms:
    """Stands for the pickler with which Beam's coder writes and reads the class of a key."""

    def __init__(self, pickler: Any, classes: Iterable[KeyClass]) -> None:
        self.pickler = pickler
        self.forms: dict[type | str, bytes] = {}
        self.classes: dict[bytes, type] = {}
        for one in classes:
            with suppress(Exception):  # it needs a module that only the script has, so no element here is of this class
                kind = self.classes[one.form] = cloudpickle_pickler.loads(one.pickle)
                self.forms[kind] = self.forms[one.name] = one.form

    def dumps(self, kind: type, **options: Any) -> bytes:
        # A worker may make a class of its own with the same name, as for the keys of beam.GroupBy.
        return self.forms.get(kind) or self.forms.get(name_of_class(kind)) or self.pickler.dumps(kind, **options)

    def loads(self, form: bytes) -> type:
        if form not in self.classes and form.startswith(b"<class "):
            raise UsageError(f"the state has a key of the {form.decode()[1:-1]}, which this version of the job lacks")
        kind: type = self.classes.get(form) or self.pickler.loads(form)
        # An older form of a class, which release 0.2.0 may have stored, stands for the class of this version.
        return self.classes.get(self.forms.setdefault(kind, self.forms.get(name_of_class(kind), form)), kind)


@cache
def use_forms(classes: tuple[KeyClass, ...]) -> None:
    """Only for the process of a worker, because Beam remembers each form for ever."""
    by_value = [one for one in classes if one.pickle]
    coder_impl.cloudpickle_pickler = Forms(cloudpickle_pickler, by_value)
    if (dill := coder_impl.dill) is not None:  # for --update_compatibility_version=2.67.0 and older
        forms = Forms(dill, by_value)
        coder_impl.dill = SimpleNamespace(dumps=forms.dumps, loads=forms.loads, __version__=dill.__version__)
