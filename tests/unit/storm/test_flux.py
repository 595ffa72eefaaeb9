"""Topologies in YAML, and what cannot be exported."""

import json

import pytest

from rainband import InvalidConfig, InvalidTopology, load_flux
from rainband.cli.main import run
from rainband.core.config.storm import file_settings
from rainband.storm import export_storm
from rainband.storm.flux.document import read_properties

JOB = """
includes: [{file: parts.yaml}]
config: {topology.workers: 1, colour: "${colour}"}
spouts:
  - id: words
    className: rainband.sources.FileSpout
    constructorArgs: ["${ENV-WORDS}"]
    properties: [{name: outputs, value: [word]}, {name: format, ref: lines}]
bolts:
  - {id: count, className: org.apache.storm.testing.TestWordCounter, numTasks: 3}
  - {id: out, className: rainband.sinks.FileSink, constructorArgs: [out]}
streams:
  - {from: words, to: count, grouping: {type: FIELDS, args: [word]}}
  - {from: count, to: out}
"""
PARTS = "config: {topology.workers: 5}\ncomponents: [{id: lines, className: rainband.formats.Lines}]"
SHELL = """
spouts: [{id: words, className: backtype.storm.testing.TestWordSpout}]
bolts:
  - id: split
    className: org.apache.storm.flux.wrappers.bolts.FluxShellBolt
    constructorArgs: [[python, split.py], [word]]
    configMethods:
      - {name: setNamedStream, args: [long, [word, length]]}
      - {name: addComponentConfig, args: [my.limit, 3]}
streams: [{from: words, to: split, grouping: {type: SHUFFLE}}]
"""


@pytest.fixture
def job(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("WORDS", "words.txt")
    files = {"job.yaml": JOB, "parts.yaml": PARTS, "words.txt": "a\nb\na\n", "dev": "# x\r\ncolour = gr\\u00fcn\r\n"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    return tmp_path / "job.yaml"


def test_it_wires_connectors(job):
    assert run(["local", "job.yaml", "--filter", "dev", "--env-filter"]) == 0
    rows = [json.loads(line) for file in job.parent.glob("out/*.jsonl") for line in file.read_text().splitlines()]
    assert sorted((row["word"], row["count"]) for row in rows) == [("a", 1), ("a", 2), ("b", 1)]


def test_settings(job):
    topology = load_flux(job, filter="dev", env_filter=True)
    assert topology.plan.config == {"app": {"colour": "grün"}, "topology.workers": 1}
    assert topology.plan.components["count"].tasks == 3
    assert "no value for ${colour}" in load_flux(job, env_filter=True).warnings[0]


def test_shell_wrappers(job):
    job.write_text(SHELL)
    split = load_flux(job).plan.components["split"]
    assert (split.streams["long"].fields, split.config["app"]) == (("word", "length"), {"my.limit": 3})


@pytest.mark.parametrize(
    ("right", "wrong", "said"),
    [
        ("rainband.s", "com.acme.s", "Java.*com.acme.sources.FileSpout, com.acme.sinks.FileSink"),
        ("FileSink", "FileSnik", "Did you mean 'FileSink'"),
        ("ref: lines", "ref: line", "'words'.*Did you mean 'lines'"),
        ("to: out", "to: ou", "'ou', which is not a bolt"),
        ("numTasks", "numTask", r"numTask.*bolts\[0\]"),
        ("FIELDS", "FIELD", "Use one of"),
        ("streams:", "streams", "line 1[23]"),
    ],
)
def test_mistakes_are_named(job, right, wrong, said):
    job.write_text(JOB.replace(right, wrong))
    with pytest.raises(InvalidTopology, match=said):
        load_flux(job, env_filter=True)


def test_a_sink_is_not_exported(job):
    with pytest.raises(InvalidTopology, match="'out' is a sink"):
        export_storm(load_flux(job, env_filter=True), "exported")
    assert not (job.parent / "exported").exists()


def test_loads_become_resources_that_refuse_nothing(job):
    loads = SHELL.replace("id: split", "id: split\n    cpuLoad: 150\n    offHeapMemoryLoad: 64")
    job.write_text(loads + "config: {topology.component.resources.onheap.memory.mb: 128}")
    plan = load_flux(job).plan
    assert plan.resources == {"words": {"memory_mb": 128}, "split": {"cpu": 1.5, "memory_mb": 192}}
    assert plan.config["topology.resources.required"] is False
    settings = {"supervisor.cpu.capacity": 400.0, "supervisor.resources.map": {"gpu.count": 2}}
    assert file_settings(settings, "storm.yaml") == ({"supervisor.resources": {"cpu": 4, "gpu.count": 2}}, [])


@pytest.mark.parametrize("level", ["&a{n} [*a{m}, *a{m}]", "&a{n} {{<<: [*a{m}, *a{m}]}}"])
def test_aliases_that_expand_without_bound_are_refused(tmp_path, level):
    levels = "".join(f"  a{n}: {level.format(n=n, m=n - 1)}\n" for n in range(1, 40))
    (tmp_path / "job.yaml").write_text(f"config:\n  a0: &a0 {{x: 1}}\n{levels}{SHELL}")
    with pytest.raises(InvalidTopology, match=r"job\.yaml.*aliases"):
        load_flux(tmp_path / "job.yaml")


def test_a_script_that_is_not_there_points_to_resources(tmp_path):
    (tmp_path / "job.yaml").write_text(SHELL)
    assert "--resources" in str(load_flux(tmp_path / "job.yaml").warnings)
    (tmp_path / "split.py").touch()
    assert "--resources" not in str(load_flux(tmp_path / "job.yaml").warnings)


def test_all_unknown_settings_are_named_at_once():
    with pytest.raises(InvalidConfig, match=r"new\.one.*new\.two"):
        file_settings({"new.one": 1, "new.two": 2}, "storm.yaml")


@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r"])
def test_properties_are_read_with_any_line_ending(ending, tmp_path):
    lines = ["# for development", "colour\xa0=\xa0red", "hosts: a, \\", "   b", "empty=", "last=1", ""]
    (tmp_path / "dev").write_bytes(ending.join(lines).encode())
    assert read_properties(tmp_path / "dev") == {"colour": "red", "hosts": "a, b", "empty": "", "last": "1"}
