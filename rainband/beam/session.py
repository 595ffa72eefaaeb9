"""What Beam keeps in global variables, and a worker must get from the program that built the pipeline."""

from __future__ import annotations

import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import apache_beam as beam
from apache_beam.internal import pickler
from apache_beam.io.filesystems import FileSystems
from apache_beam.options.pipeline_options import PipelineOptions, SetupOptions
from apache_beam.options.value_provider import RuntimeValueProvider, StaticValueProvider

from rainband import Bolt, Spout
from rainband.beam.stages import Job

CODE = (beam.DoFn, beam.PTransform, beam.CombineFn, PipelineOptions, Spout, Bolt)
REGISTRIES = ""  # the entry of a session that is not a class
NO_CACHING = "disable_global_windowed_args_caching"

_lock = threading.Lock()


def plain_options(options: Any) -> dict[str, Any]:
    """The options that were set, without objects such as the runner."""
    found = options.get_all_options(drop_default=True)
    found = {name: value.get() if isinstance(value, StaticValueProvider) else value for name, value in found.items()}
    return {name: value for name, value in found.items() if isinstance(value, str | int | float | list | dict)}


def save_session(options: Any) -> dict[str, bytes]:
    """The script's classes that elements may have, and with --save_main_session what Beam saves for that.

    Coders pickle an element with the name of its class. Beam's pickler makes the same class of these and of the copies
    inside the DoFns.
    """
    session = {}
    for name, kind in classes_in(sys.modules["__main__"], ""):
        with suppress(Exception):  # then no DoFn can have it either
            session[name] = pickler.dumps(kind)
    if options.view_as(SetupOptions).save_main_session:
        with tempfile.TemporaryDirectory() as folder:
            pickler.dump_session(f"{folder}/session")
            session[REGISTRIES] = Path(folder, "session").read_bytes()
    return session


def classes_in(owner: object, prefix: str) -> Iterator[tuple[str, type]]:
    """The script's classes that elements may have, each after the classes in which it is nested."""
    for name, kind in list(vars(owner).items()):
        is_own = isinstance(kind, type) and kind.__module__ == "__main__"
        if is_own and (not prefix or kind.__qualname__ == prefix + name):
            inner = list(classes_in(kind, f"{prefix}{name}."))
            if inner or not issubclass(kind, CODE):
                yield from [(prefix + name, kind), *inner]


def enter_session(job: Job) -> None:
    """Prepare this process for the stages of a job."""
    with _lock:
        # Otherwise Beam reads a side input in the global window only once. Another job in this process may need it.
        is_uncached = job.has_changing_sides or NO_CACHING in RuntimeValueProvider.experiments
        experiments = [*job.options.get("experiments", ()), *[NO_CACHING] * is_uncached]
        RuntimeValueProvider.set_runtime_options(job.options | {"experiments": experiments})
        if job.failures is not None:
            return
        FileSystems.set_options(PipelineOptions([], **job.options))
        pickler.set_library(job.options.get("pickle_library", "default"))
        for name, data in job.session.items():
            if name == REGISTRIES:
                with tempfile.TemporaryDirectory() as folder:
                    Path(folder, "session").write_bytes(data)
                    pickler.load_session(f"{folder}/session")
            elif "." in name:  # cloudpickle keeps only the last part of the name
                pickler.loads(data).__qualname__ = name
            else:
                setattr(sys.modules["__main__"], name, pickler.loads(data))
