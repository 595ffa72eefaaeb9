"""Cuts a pipeline into stages. A stage is a tree of transforms, and only its root groups, waits or remembers."""

from __future__ import annotations

import pickle
import re
from collections import defaultdict
from dataclasses import dataclass, field, replace
from typing import Any

from apache_beam.internal import pickler
from apache_beam.portability import common_urns as urns
from apache_beam.portability.api import beam_fn_api_pb2 as fn_api
from apache_beam.portability.api import beam_runner_api_pb2 as api
from apache_beam.pvalue import SideInputData
from apache_beam.runners.common import DoFnSignature
from apache_beam.runners.pipeline_context import PipelineContext
from apache_beam.runners.portability.fn_api_runner import translations
from apache_beam.runners.sdf_utils import NoOpWatermarkEstimatorProvider
from apache_beam.runners.worker.bundle_processor import IDENTITY_DOFN_URN
from apache_beam.transforms import trigger, window
from apache_beam.transforms.core import DoFnInfo

from rainband.beam import refusals
from rainband.beam.chunks import LANES
from rainband.beam.connectors import SINK, SPOUT, connector_of
from rainband.beam.names import name_of, names_of
from rainband.beam.operators.bundles import HEAD
from rainband.beam.outputs import OUTPUT
from rainband.beam.scripted import script_of, script_of_clock
from rainband.beam.stages import TEST_CLOCK, Edge, Kind, Route, Side, Stage
from rainband.beam.updates import Update

GROUP, FLATTEN = urns.primitives.GROUP_BY_KEY.urn, urns.primitives.FLATTEN.urn
RESHUFFLE, TEST_STREAM = urns.composites.RESHUFFLE.urn, urns.primitives.TEST_STREAM.urn
RESTRICTIONS = urns.sdf_components.PROCESS_SIZED_ELEMENTS_AND_RESTRICTIONS.urn
MERGE = urns.combine_components.COMBINE_PER_KEY_MERGE_ACCUMULATORS.urn
OWN = {
    urns.primitives.IMPULSE.urn: Kind.IMPULSE,
    SPOUT: Kind.SPOUT,
    TEST_STREAM: Kind.TEST_STREAM,
    FLATTEN: Kind.FLATTEN,
    RESHUFFLE: Kind.RESHUFFLE,
}
# Beam's file sinks delete and rename files in these steps, and a replay must find the same files.
RENAMES_FILES = re.compile(r"(^|/)(PreFinalize|FinalizeWrite|ParDo\(_MoveTempFilesIntoFinalDestinationFn\))$")


@dataclass
class Fused:
    """`connectors` has the ReadFromSpout of a stage, and the WriteToSink of a stream, by their names."""

    stages: list[Stage] = field(default_factory=list)
    connectors: dict[str, Any] = field(default_factory=dict)


def leaves_of(pipeline: Any, keeps_reshuffle: bool) -> list[Any]:
    """The primitive transforms, producers first, with combiners and splittable DoFns expanded into their phases."""
    components = pipeline.components
    known = translations.KNOWN_COMPOSITES | {SINK} | ({RESHUFFLE} if keeps_reshuffle else set())
    context = translations.TransformContext(components, frozenset({GROUP, FLATTEN}))
    stages = translations.leaf_transform_stages(pipeline.root_transform_ids, components, None, known)
    for phase in (translations.pack_combiners, translations.lift_combiners, translations.expand_sdf):
        stages = list(phase(list(stages), context))
    return [stage.transforms[0] for stage in translations.sort_stages(stages, context)]


class Fusion:
    """`workers` decides only how work is dealt out. On a cluster, keys always have all lanes, so that they can move."""

    def __init__(self, pipeline: Any, workers: int, is_local: bool, keeps_reshuffle: bool) -> None:
        self.leaves = leaves_of(pipeline, keeps_reshuffle)
        self.components = pipeline.components
        self.context = PipelineContext(self.components)
        self.is_local = is_local
        self.key_lanes = 1 if is_local and workers == 1 else LANES
        self.turn_lanes = min(LANES, workers if workers.bit_count() == 1 else 2 << workers.bit_length())
        steps = {leaf.unique_name for leaf in self.leaves}
        tagged = {step_of(leaf, tag) for leaf in self.leaves if leaf.spec.urn == TEST_STREAM for tag in leaf.outputs}
        self.names = names_of(steps | tagged)
        self.fused = Fused()
        self.makers = {made: step_of(leaf, tag) for leaf in self.leaves for tag, made in leaf.outputs.items()}
        self.producers: dict[str, Stage] = {}
        self.transforms: dict[str, list[Any]] = defaultdict(list)

    def run(self, update: Update | None = None) -> Fused:
        """Raises Refused."""
        for leaf in self.leaves:
            self.add(leaf)
        if test_streams := [leaf for leaf in self.leaves if leaf.spec.urn == TEST_STREAM]:
            script = script_of_clock(test_streams)
            self.fused.stages.append(Stage(TEST_CLOCK[0], TEST_CLOCK[0], Kind.TEST_STREAM, "", True, script=script))
        if update is not None:
            update.fit(self.fused.stages)
        for stage in self.fused.stages:
            stage.descriptor = self.descriptor_of(stage).SerializeToString()
        return self.fused

    def add(self, leaf: Any) -> None:
        urn, sides = leaf.spec.urn, translations.side_inputs(leaf)
        mains = [collection for tag, collection in sorted(leaf.inputs.items()) if tag not in sides]
        if urn == SINK:
            name, sink = self.names[leaf.unique_name], connector_of(leaf)
            if name == "late":  # the name of a sink is also that of its stream, and rainband has a stream of this name
                name = name_of(leaf.unique_name, is_ambiguous=True)
            edge = Edge(name, mains[0], Route.ROW, fields=sink.fields, step=leaf.unique_name)
            self.producers[mains[0]].edges.append(edge)
            self.fused.connectors[name] = sink
        elif urn in OWN or urn == GROUP:
            for tag, head in sorted(leaf.outputs.items()):
                self.begin_own(leaf, tag, head, mains)
        else:
            refusals.check_primitive(leaf, self.strategy_of(mains[0]) if mains else None)
            self.fuse(leaf, self.begin_pardo(leaf, mains[0], sides) or self.producers[mains[0]])

    def fuse(self, leaf: Any, stage: Stage) -> None:
        self.transforms[stage.name].append(leaf)
        self.producers.update(dict.fromkeys(leaf.outputs.values(), stage))
        if leaf.spec.urn == MERGE:
            stage.combine = leaf.spec.payload
        elif leaf.spec.urn in (urns.primitives.PAR_DO.urn, RESTRICTIONS):
            stage.finalizes |= api.ParDoPayload.FromString(leaf.spec.payload).requests_finalization

    def begin(self, step: str, kind: Kind, head: str, mains: list[str], route: Route) -> Stage:
        is_endless = kind in (Kind.SPOUT, Kind.TEST_STREAM) or any(map(self.is_endless, mains))
        stage = Stage(self.names[step], step, kind, head, is_endless, emits_endlessly=is_endless)
        is_keyed = route not in (Route.TURN, Route.RESTRICTION)
        for number, collection in enumerate(mains):
            stream, producer = f"{stage.name}.{number}", self.producers[collection]
            lanes = self.key_lanes if is_keyed else self.turn_lanes
            producer.edges.append(Edge(stream, collection, route, lanes, step=step))
            stage.inputs[producer.name, stream] = collection
        if mains and kind not in OWN.values():
            stage.layout = self.layout_of(stage)
        self.fused.stages.append(stage)
        return stage

    def begin_own(self, leaf: Any, tag: str, head: str, mains: list[str]) -> None:
        """Begin a stage with a primitive that this runner implements."""
        kind, route = self.grouping_of(mains[0]) if leaf.spec.urn == GROUP else (OWN[leaf.spec.urn], Route.TURN)
        stage = self.producers[head] = self.begin(step_of(leaf, tag), kind, head, mains, route)
        if kind is Kind.SPOUT:
            self.fused.connectors[stage.name] = connector_of(leaf)
        elif kind is Kind.TEST_STREAM:
            refusals.check_test_stream(leaf, self.is_local)
            stage.script = list(script_of(leaf, tag))

    def grouping_of(self, collection: str) -> tuple[Kind, Route]:
        strategy, is_endless = self.strategy_of(collection), self.is_endless(collection)
        is_plain = strategy.trigger.HasField("default") and strategy.output_time == api.OutputTime.END_OF_WINDOW
        if not is_endless:
            return (Kind.GROUP, Route.VALUES) if is_plain else (Kind.BATCH_TRIGGERS, Route.KEY)
        if is_plain and strategy.merge_status == api.MergeStatus.NON_MERGING and not strategy.allowed_lateness:
            return Kind.GROUP, Route.WINDOWS
        return Kind.TRIGGERS, Route.KEY

    def begin_pardo(self, leaf: Any, main: str, sides: dict[str, str]) -> Stage | None:
        """Begin a stage with one of Beam's operations, unless it can be fused with its producer."""
        if leaf.spec.urn not in translations.PAR_DO_URNS:
            return None
        step, payload = leaf.unique_name, api.ParDoPayload.FromString(leaf.spec.payload)
        needs_stable_input = payload.requires_stable_input or bool(RENAMES_FILES.search(step))
        if leaf.spec.urn == RESTRICTIONS:
            stage = self.begin(step, Kind.SPLITTABLE, main, [main], Route.RESTRICTION)
            stage.emits_endlessly |= self.is_source(leaf, payload)
        elif payload.state_specs or payload.timer_family_specs:
            stage = self.begin(step, Kind.STATEFUL, main, [main], Route.KEY)
            stage.layout |= {f"coder of state {name}": self.state_of(one) for name, one in payload.state_specs.items()}
        elif sides or needs_stable_input:
            stage = self.begin(step, Kind.PARDO, main, [main], Route.TURN)
            stage.gathers = step.endswith("/WriteBundles") and not stage.is_endless
        else:
            return None
        stage.needs_stable_input = needs_stable_input
        for number, (tag, collection) in enumerate(sorted(sides.items())):
            producer, stream = self.producers[collection], f"{stage.name}.side{number}"
            side = self.side_of(tag, collection, (producer.name, stream), payload.side_inputs[tag])
            layout = f"{self.window_text(collection)} and {self.coder_of(collection)}"
            side = replace(side, step=self.makers[collection], layout=layout, slot=tag)
            producer.edges.append(Edge(stream, collection, Route.SIDE, side=side))
            stage.sides.append(side)
        return stage

    def is_source(self, leaf: Any, payload: Any) -> bool:
        """Whether a splittable DoFn says that its output is unbounded, or has a watermark of its own."""
        if any(self.components.pcollections[c].is_bounded == api.IsBounded.UNBOUNDED for c in leaf.outputs.values()):
            return True
        do_fn = pickler.loads(DoFnInfo.from_runner_api(payload.do_fn, self.context).serialized_dofn_data())[0]
        return not isinstance(DoFnSignature(do_fn).get_watermark_estimator_provider(), NoOpWatermarkEstimatorProvider)

    def side_of(self, tag: str, collection: str, source: tuple[str, str], spec: Any) -> Side:
        """When an unbounded side input can be read, and what its later panes replace."""
        windowing = self.windowing_of(collection)
        fires_early = not isinstance(windowing.triggerfn, trigger.DefaultTrigger | trigger._Never)
        if not self.is_endless(collection):
            return Side(tag, collection, source, False)
        is_global = isinstance(windowing.windowfn, window.GlobalWindows)
        is_eager = fires_early and (is_global or not windowing.triggerfn.has_ontime_pane())
        # Beam's proto does not say whether this is AsSingleton, AsDict or AsList, so its view is tried on a pair.
        pair, is_map = (0, 0), spec.access_pattern.urn == urns.side_inputs.MULTIMAP.urn
        view = {} if is_map else SideInputData.from_runner_api(spec, self.context).view_fn([pair])
        is_single, coder = view is pair, self.components.coders[self.components.pcollections[collection].coder_id]
        by_key = isinstance(view, dict) or (coder.spec.urn == urns.coders.KV.urn and not is_single)
        accumulates = windowing.accumulation_mode == trigger.AccumulationMode.ACCUMULATING
        replaces = is_eager or accumulates or (is_single and fires_early)
        return Side(tag, collection, source, True, is_eager, replaces, by_key, is_single)

    def is_endless(self, collection: str) -> bool:
        return self.producers[collection].emits_endlessly

    def strategy_of(self, collection: str) -> Any:
        return self.components.windowing_strategies[self.components.pcollections[collection].windowing_strategy_id]

    def windowing_of(self, collection: str) -> Any:
        strategy = self.components.pcollections[collection].windowing_strategy_id
        return self.context.windowing_strategies.get_by_id(strategy)

    def layout_of(self, stage: Stage) -> dict[str, str]:
        """What the state of a stage depends on. An update that changes it is refused."""
        return {
            "kind": f"{'unbounded' if stage.is_endless else 'bounded'} {stage.kind.name.lower()}",
            "window": self.window_text(stage.input),
            "coder": self.coder_of(stage.input),
        }

    def window_text(self, collection: str) -> str:
        windows = self.windowing_of(collection).windowfn
        sizes = [f"{float(size):g}" for _, size in sorted(vars(windows).items()) if hasattr(size, "micros")]
        return f"{type(windows).__name__}({', '.join(sizes)})"

    def coder_of(self, collection: str) -> str:
        return self.coder_text(self.components.pcollections[collection].coder_id)

    def state_of(self, spec: Any) -> str:
        inner = getattr(spec, spec.WhichOneof("spec"))
        coders = [self.coder_text(value) for one, value in inner.ListFields() if one.name.endswith("coder_id")]
        return f"{spec.WhichOneof('spec').removesuffix('_spec')} of {', '.join(coders)}"

    def coder_text(self, coder: str) -> str:
        parts = ", ".join(map(self.coder_text, self.components.coders[coder].component_coder_ids))
        return type(self.context.coders.get_by_id(coder)).__name__ + (f"[{parts}]" if parts else "")

    def descriptor_of(self, stage: Stage) -> Any:
        transforms = [
            api.PTransform(unique_name=HEAD, spec={"urn": IDENTITY_DOFN_URN}, outputs={"out": stage.head}),
            *self.transforms[stage.name],
        ]
        by_id = {transform.unique_name: transform for transform in transforms}
        for edge in stage.edges:
            spec = {"urn": OUTPUT, "payload": pickle.dumps(edge)}
            by_id[edge.output] = api.PTransform(unique_name=edge.output, spec=spec, inputs={"in": edge.collection})
        used = {
            *stage.inputs.values(),
            *[c for one in by_id.values() for c in (*one.inputs.values(), *one.outputs.values())],
        }
        return fn_api.ProcessBundleDescriptor(
            id=stage.name,
            transforms=by_id,
            pcollections={name: self.components.pcollections[name] for name in used - {""}},
            coders=self.components.coders,
            windowing_strategies=self.components.windowing_strategies,
            environments=self.components.environments,
        )


def step_of(leaf: Any, tag: str) -> str:
    """Each of several outputs, such as those of a TestStream, counts as a step of its own."""
    return f"{leaf.unique_name}/{tag}" if len(leaf.outputs) > 1 else str(leaf.unique_name)
