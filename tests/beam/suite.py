"""A pytest plugin that gives the pipelines of Beam's own tests to RainbandRunner, and records which tests ran one.

    pytest -c /dev/null -p beam.suite --pyargs apache_beam.transforms.sideinputs_test

Beam's tests name their runners in many ways, and the default one downloads Prism. So all local runners are replaced.
"""

import json
import re

import apache_beam as beam
import pytest
from apache_beam.runners.direct.direct_runner import BundleBasedDirectRunner, SwitchingDirectRunner
from apache_beam.runners.portability.fn_api_runner import FnApiRunner
from apache_beam.runners.portability.prism_runner import PrismRunner

from rainband.beam import RainbandRunner

LEFT_OUT = re.compile("GroupByEncryptedKeyTest|test_basic_execution_with_service")  # they need a service
CANNOT_PASS = {
    "test_sdf_default_truncate_when_unbounded|test_sdf_with_truncate": "a job cannot be drained",
    "ReverseTestStreamTest": "it needs a primitive that only Beam's DirectRunner has",
}

pipelines = []
outcomes = {}


def pytest_addoption(parser):
    parser.addoption("--outcomes", metavar="FILE", help="write whether each test that ran a pipeline has passed")


def pytest_configure():
    def run(pipeline, *arguments, **more):
        pipelines.append(True)
        if isinstance(pipeline.runner, SwitchingDirectRunner | BundleBasedDirectRunner | FnApiRunner | PrismRunner):
            pipeline.runner = RainbandRunner()
        return original(pipeline, *arguments, **more)

    original, beam.Pipeline.run = beam.Pipeline.run, run


def pytest_collection_modifyitems(items):
    items[:] = [item for item in items if not LEFT_OUT.search(name_of(item))]
    for item in items:
        for pattern, reason in CANNOT_PASS.items():
            if re.search(pattern, name_of(item)):
                item.add_marker(pytest.mark.xfail(reason=reason, strict=True))


def name_of(item):
    return ".".join([item.module.__name__.rpartition(".")[2], *([item.cls.__name__] if item.cls else []), item.name])


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    report = yield
    if call.when == "call":
        if pipelines and (not report.skipped or hasattr(report, "wasxfail")):
            report.user_properties.append(("pipeline", name_of(item)))  # it travels from the processes of xdist
        pipelines.clear()
    return report


def pytest_runtest_logreport(report):
    if name := dict(report.user_properties).get("pipeline"):
        outcomes[name] = report.passed


def pytest_terminal_summary(terminalreporter, config):
    terminalreporter.write_line(f"{sum(outcomes.values())} of the {len(outcomes)} tests that ran a pipeline passed")
    if path := config.getoption("--outcomes"):
        with open(path, "w") as file:
            json.dump(outcomes, file, indent=0, sort_keys=True)
