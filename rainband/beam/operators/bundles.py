"""Lets Beam's operations process the bundles of a stage."""

from __future__ import annotations

import gc
import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from apache_beam.portability.api import beam_fn_api_pb2 as fn_api
from apache_beam.runners.common import DoFnRunner
from apache_beam.runners.worker import statesampler
from apache_beam.runners.worker.bundle_processor import BeamTransformFactory, BundleProcessor, ExecutionContext

from rainband.beam.metrics import Update, take_updates
from rainband.beam.stages import Stage

HEAD = "rainband/head"
"""The transform that passes the elements to the first ones of the stage."""

log = logging.getLogger("rainband.beam")


class Bundles:
    """Owns the stage's BundleProcessor, whose DoFns are set up at the first bundle. `state` is Beam's state handler.

    It drives the operations itself, because `process_bundle` starts a thread for each bundle.
    """

    def __init__(self, stage: Stage, emit: Callable[..., object], state: object) -> None:
        self.stage, self.send, self.state = stage, emit, state
        self.has_emitted = False  # in the current bundle
        self.origin = b""
        """The key of the pane from which the current element stems, if the job tracks origins and there is one."""
        self.descriptor = fn_api.ProcessBundleDescriptor.FromString(stage.descriptor)
        self.factory = BeamTransformFactory(frozenset(), self.descriptor, None, None, None, state, None)
        self.processor: Any = None
        self.ops: dict[str, Any] = {}
        self.execution: Any = None

    def emit(self, values: list[Any], **options: Any) -> None:
        self.has_emitted = True
        self.send(values, **options)

    def coder_of(self, collection: str) -> Any:
        """The coder of whole elements, with their windows."""
        return self.factory.get_windowed_coder(collection)

    def windowing_of(self, collection: str) -> Any:
        strategy = self.descriptor.pcollections[collection].windowing_strategy_id
        return self.factory.context.windowing_strategies.get_by_id(strategy)

    @contextmanager
    def open(self) -> Iterator[Callable[[Any], None]]:
        """One bundle. It yields the function that takes the elements."""
        if self.processor is None:
            self.processor = BundleProcessor(frozenset(), self.descriptor, self.state, None)
            self.ops = self.processor.ops
            for edge in self.stage.edges:
                self.ops[edge.output].bundles = self
        self.execution, self.has_emitted, self.origin = ExecutionContext(), False, b""
        statesampler.set_current_tracker(self.processor.state_sampler)  # through it, metrics find their step
        try:
            for op in reversed(self.ops.values()):
                op.execution_context = self.execution
                op.start()
            yield self.ops[HEAD].process
            self.origin = b""
            for op in self.ops.values():
                op.finish()
        finally:
            statesampler.set_current_tracker(None)

    def take_metrics(self) -> list[Update]:
        return [update for name, op in self.ops.items() for update in take_updates(name, op.metrics_container)]

    def take_more_rows(self) -> int:
        """How many more elements than tuples were emitted since the last time."""
        total = 0
        repeated = self.stage.find_repeated_streams()
        for edge in self.stage.edges:
            output = self.ops[edge.output]
            if edge.stream not in repeated:
                total += output.more_rows
            output.more_rows = 0
        return total

    def take_finalizers(self) -> list[Callable[[], object]]:
        """The callbacks that DoFns have registered for the time when their output is safe.

        Beam has no way to take them out of an operation, and sets a whole processor aside until then. That would mean
        a new copy of each DoFn for each bundle between two checkpoints.
        """
        found: list[Callable[[], object]] = []
        for op in self.ops.values():
            if op.needs_finalization():
                runner = next(part for part in gc.get_referents(op) if isinstance(part, DoFnRunner))
                found += runner.bundle_finalizer_param._callbacks
                runner.bundle_finalizer_param.reset()
        return found

    def forget(self) -> None:
        """Drop the side inputs and the user state that Beam has cached."""
        if self.processor is not None:
            self.processor.reset()

    def close(self) -> None:
        """Tear the DoFns down. The next bundle gets new ones."""
        processor, self.processor = self.processor, None
        if processor is not None:
            try:
                processor.shutdown()
            except Exception:
                log.exception("the teardown of '%s' failed", self.stage.step)
