"""`RainbandRunner` and its options."""

from __future__ import annotations

import re
import secrets
import sys
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

from apache_beam.options.pipeline_options import GoogleCloudOptions, PipelineOptions, SetupOptions, StandardOptions
from apache_beam.runners.runner import PipelineRunner
from apache_beam.transforms.environments import EmbeddedPythonEnvironment

from rainband import Refused, UsageError
from rainband.beam import launching
from rainband.beam.assembly import topology_of
from rainband.beam.files import prepare_for_cluster, prepare_panes
from rainband.beam.fusion import Fused, Fusion
from rainband.beam.key_classes import key_classes
from rainband.beam.operators.bundles import log
from rainband.beam.operators.failures import Failures
from rainband.beam.refusals import check_applied
from rainband.beam.result import RainbandResult
from rainband.beam.session import imported_versions, plain_options, save_session
from rainband.beam.stages import Job, Kind
from rainband.beam.updates import Update, note_for_updates


class RainbandOptions(PipelineOptions):  # type: ignore[misc]
    """The pipeline options of the runner.

    - `--rainband_nimbus`: The Nimbus addresses of a cluster. Without it, the job runs in this process.
    - `--rainband_workers`: The number of workers (default: 1).
    - `--rainband_config`: A rainband setting as KEY=VALUE. It may be repeated.
    - `--rainband_keep_state`: A step whose state still fits, although an `--update` was refused. It may be repeated.

    The runner also honors `--job_name`, `--update`, `--transform_name_mapping` and `--requirements_file`.
    """

    @classmethod
    def _add_argparse_args(cls, parser: Any) -> None:
        nimbus = "The Nimbus of a cluster, or a comma-separated list. Without it, the job runs in this process."
        parser.add_argument("--rainband_nimbus", metavar="HOST:PORT", help=nimbus)
        parser.add_argument("--rainband_workers", type=int, metavar="N", help="The number of workers (default: 1).")
        config = "A rainband setting, such as topology.state.memory.mb=256. May be repeated."
        parser.add_argument("--rainband_config", action="append", metavar="KEY=VALUE", help=config)
        kept = "A step whose state still fits, although the refusal of an --update doubts that. May be repeated."
        parser.add_argument("--rainband_keep_state", action="append", metavar="STEP", help=kept)


class RainbandRunner(PipelineRunner):  # type: ignore[misc]
    """Runs a pipeline in this process, or on a cluster with --rainband_nimbus. Unsupported pipelines raise Refused.

    In this process, `run` blocks until a bounded pipeline or a TestStream has finished. In all other cases it returns
    immediately.
    """

    runs_rainband_connectors = True

    def apply(self, transform: Any, input: Any, options: Any) -> Any:  # noqa: A002
        check_applied(transform)
        prepare_panes(transform, input)
        if options.view_as(RainbandOptions).rainband_nimbus:
            prepare_for_cluster(transform)
        return super().apply(transform, input, options)

    def default_environment(self, options: Any) -> Any:
        return EmbeddedPythonEnvironment.default()

    def run_portable_pipeline(self, pipeline: Any, options: Any) -> RainbandResult:
        own, cloud = options.view_as(RainbandOptions), options.view_as(GoogleCloudOptions)
        nimbus, texts = own.rainband_nimbus, own.rainband_config or []
        check_options(options)
        settings, config = launching.settings_of([texts] if isinstance(texts, str) else texts, own.rainband_workers)
        # Before Beam 2.64, a Reshuffle pickled its elements, which its expansion still does on request.
        keeps_reshuffle = not options.is_compat_version_prior_to("2.64.0")
        fusion = Fusion(pipeline, settings["topology.workers"], not nimbus, keeps_reshuffle)
        name, update = cloud.job_name or automatic_name(), None
        with ExitStack() as resources:
            client = resources.enter_context(launching.connect(nimbus, config)) if nimbus else None
            if client is not None and cloud.update:
                update = launching.update_of(client, name, cloud.transform_name_mapping or {})
            fused = fusion.run(update)
            if not fused.stages:
                return RainbandResult(None, ExitStack(), None, False)
            if nimbus and (file := options.view_as(SetupOptions).requirements_file):
                settings["topology.requirements"] = launching.pinned_requirements(file)
            job = job_of(fused, options, update)
            note_for_updates(fused.stages, job.key_classes)
            topology = topology_of(name, fused, job, settings)
            if client is not None:
                kept = options.view_as(RainbandOptions).rainband_keep_state or ()
                running = launching.submit(client, topology, update, kept)
                log.info("submitted %s; to watch it: rainband monitor %s", running.name, running.name)
            else:
                running = launching.start_here(resources, topology, settings, job.has_test_stream)
            for text in dict.fromkeys(update.warnings if update else ()):
                log.warning("%s", text)
            if job.failures is not None:
                resources.callback(job.failures.cancel)  # first, because the cluster waits for its bundles
            is_endless = any(stage.emits_endlessly for stage in fused.stages)
            result = RainbandResult(running, resources.pop_all(), job.failures, is_endless)
        must_end = job.has_test_stream or not (is_endless or options.view_as(StandardOptions).no_wait_until_finish)
        if not nimbus and must_end:  # as Beam's local runners do, on which many programs rely
            result.wait_until_finish()
        return result


def check_options(options: Any) -> None:
    """Raises UsageError, or Refused for an option that would be ignored although the job needs it."""
    nimbus, cloud = options.view_as(RainbandOptions).rainband_nimbus, options.view_as(GoogleCloudOptions)
    if cloud.update and not (nimbus and cloud.job_name):
        raise UsageError("--update replaces a job on a cluster", "Specify it with --rainband_nimbus and --job_name")
    setup = options.view_as(SetupOptions)
    if nimbus and (setup.setup_file or setup.extra_packages):
        what = f"rainband does not install {'--setup_file' if setup.setup_file else '--extra_package'}"
        raise Refused(what, "The script's folder is uploaded anyway. List other packages in --requirements_file")


def job_of(fused: Fused, options: Any, update: Update | None) -> Job:
    """What all stages need to know of the options and of each other. Raises Refused."""
    sides = [side for stage in fused.stages for side in stage.sides]
    job = Job(
        options=plain_options(options),
        session={},
        failures=Failures(),
        has_test_stream=any(stage.kind is Kind.TEST_STREAM for stage in fused.stages),
        reshuffle_keeps_panes=not options.is_compat_version_prior_to("2.65.0"),
        has_changing_sides=any(side.is_eager for side in sides),
        tracks_origins=any(side.replaces and not side.is_single for side in sides),
    )
    if not options.view_as(RainbandOptions).rainband_nimbus:
        return job
    session, classes = save_session(options), key_classes(launching.project_folder())
    return replace(
        job,
        session=session,
        failures=None,
        key_classes=tuple(update.keep_forms(classes) if update else classes),
        folder=str(Path.cwd()),
        versions=tuple(imported_versions().items()),
    )


def automatic_name() -> str:
    script = re.sub(r"[^A-Za-z0-9]+", "-", Path(sys.argv[0]).stem).strip("-")[:40]
    return f"{script or 'beam'}-{secrets.token_hex(3)}"
