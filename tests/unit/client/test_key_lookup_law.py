"""Whatever `rainband state --all` lists can be looked up, in every job of `kit.operations`."""

import json
import shlex
from contextlib import closing
from types import SimpleNamespace

import pytest

from kit.operations.catalog import JOBS
from kit.operations.runs import Run
from kit.operations.sites import VirtualSite
from rainband.cli import options
from rainband.cli.main import run
from rainband.core.clock import SystemClock
from rainband.ui.planned import find_key_parts
from rainband.ui.states import StateRoute, WantedStates

WITHOUT_KEYS = ("script", "stateless")  # the rows of a query are shown only in a savepoint


@pytest.mark.slow
@pytest.mark.parametrize("name", JOBS)
def test_each_listed_key_is_found_by_the_command_the_page_and_the_api(name, tmp_path, monkeypatch, capsys):
    def type_command(*words):
        assert run(["state", "job", *words]) == 0
        return capsys.readouterr().out.splitlines()

    def post(component, **body):
        return json.loads(StateRoute(site.cluster, SystemClock()).answer("job", WantedStates(component, **body)))

    with closing(VirtualSite(seed=1)) as site:
        job = Run(JOBS[name], site, tmp_path, seed=1)
        job.systems.grow()
        job.settle()
        job.call_functions(0)
        client = SimpleNamespace(topology=lambda *_, **__: job.running, close=lambda: None)
        monkeypatch.setattr(options, "connect", lambda *_: client)
        capsys.readouterr()
        listed_keys = 0
        for bolt in job.topology.plan.components.values():
            if not bolt.states or bolt.is_sql:
                continue
            texts = [line.partition(": ")[0].removeprefix("all keys") for line in type_command(bolt.id, "--all")]
            page = post(bolt.id)
            assert len(texts) == len(page["states"]), bolt.id
            if not texts:
                continue
            listed_keys += len(texts)
            assert post(bolt.id, texts=texts)["states"] == page["states"], bolt.id
            assert post(bolt.id, keys=page["keys"])["states"] == page["states"], bolt.id
            # The command reads its words as the route does, and costs more.
            for text, state in {texts[0]: page["states"][0], texts[-1]: page["states"][-1]}.items():
                assert json.loads(type_command(bolt.id, *shlex.split(text), "--json")[0])["state"] == state, bolt.id
            parts = find_key_parts(bolt)
            assert parts is not None, f"the page has no form for {bolt.id}"
            assert {len(shlex.split(text)) for text in texts} <= {0, len(parts)}, (bolt.id, parts, texts)
    assert listed_keys or name in WITHOUT_KEYS
