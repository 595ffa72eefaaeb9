"""More tasks never change the result of a stream unless they are refused, wherever they come from.

CI tries each step alone and a few chains. With RAINBAND_LONG, it tries each step with every end, and every pair.
"""

import tempfile
from itertools import product
from random import Random

import pytest

from kit.refusals import refusals_of
from kit.restless import restless
from kit.step_chains import ENDS, STEPS, build_chain, has_one_result
from kit.task_counts import LONG, choose_as_autoscaler, list_bolts, run
from rainband.sql import QueryRefused
from rainband.streams import KeyedStream, Stream, StreamBuilder, WindowedStream

WAYS = ("builder", "sources", "step", "rebalance", "autoscaler", "rebalanced source")
NO_STEPS = {"shape", "of", "component", "print"}  # `print` is a plain sink, which promises no order


@pytest.fixture(autouse=True)
def temporary_files(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


def choose_chains(seed):
    dice = Random(seed)
    ends = ["upsert", "upsert", *ENDS]
    pairs = list(product(STEPS, repeat=2))
    chains = pairs if LONG else dice.sample(pairs, 18)
    chains += [dice.choices(list(STEPS), k=dice.randint(3, 5)) for _ in range(200 if LONG else 6)]
    cases = [(chain, dice.choice(ends), [dice.choice(WAYS[:2]), dice.choice(WAYS[2:])]) for chain in chains]
    if LONG:
        cases += [([name], end, WAYS) for name, end in product(STEPS, ENDS)]
    else:
        cases += [([name], dice.choice(["upsert", "state"]), [dice.choice(WAYS[:2]), "autoscaler"]) for name in STEPS]
    cases = [case for case in cases if has_one_result(case[0])]
    return [pytest.param(*case, id="-".join([*case[0], case[1]])) for case in cases]


def run_with_more_tasks(names, end, way, seed):
    dice = Random(f"{seed} {names} {end} {way}")
    tasks = dice.choice([2, 3])
    if way == "builder":
        return run(build_chain(names, end, seed, tasks), seed)
    if way == "sources":
        return run(build_chain(names, end, seed, tasks, source_tasks=tasks), seed)
    if way == "step":
        return run(build_chain(names, end, seed, tasks, only=dice.randrange(len(names))), seed)
    if way == "rebalanced source":
        return run(build_chain(names, end, seed, 2, source_tasks=2), seed, {"rows": 3})
    single = build_chain(names, end, seed)
    if way == "rebalance":
        return run(single, seed, {dice.choice(list_bolts(single.plan)): tasks})
    outcome = run(single, seed, choose_as_autoscaler(single.plan, tasks))
    assert outcome.problems == []
    return outcome


@pytest.mark.slow
@pytest.mark.parametrize(("names", "end", "ways"), choose_chains(seed=1))
def test_more_tasks_give_the_same_result_or_a_refusal(names, end, ways):
    try:
        expected = run(build_chain(names, end, seed=1), seed=1)
    except QueryRefused:
        pytest.skip("SQL refuses a window after a source without event times")
    if any("event time of their batch" in problem for problem in expected.problems):
        pytest.skip("the job is refused, because its results can vary")
    assert expected.problems == []
    for way in ways:
        outcome = run_with_more_tasks(names, end, way, seed=1)
        assert outcome.problems or outcome.result == expected.result, way


@pytest.mark.slow
@pytest.mark.parametrize(("names", "end", "ways"), choose_chains(seed=2))
def test_a_restless_clock_gives_the_same_result_or_a_refusal(names, end, ways):
    try:
        topology = build_chain(names, end, seed=2)
    except QueryRefused:
        pytest.skip("SQL refuses a window after a source without event times")
    if refusals_of(topology):
        pytest.skip("the job is refused, because its results can vary")
    expected = run(topology, seed=2)
    with restless(f"{names} {end}"):
        outcome = run_with_more_tasks(names, end, Random(f"{names} {end}").choice(ways), seed=2)
    assert outcome.problems or outcome.result == expected.result


@pytest.mark.slow
@pytest.mark.parametrize(
    ("names", "count"), [(["sql_distinct", "sessions"], 1), (["sql_distinct"], 0), (["sql_select", "sessions"], 0)]
)
def test_a_window_after_a_query_that_loses_event_times_is_refused(names, count):
    problems = refusals_of(build_chain(names, "append", seed=1))
    assert sum("event time of their batch" in problem for problem in problems) == count


@pytest.mark.slow
def test_the_comparison_has_every_public_step(monkeypatch):
    public = {(kind, name) for kind in (Stream, KeyedStream, WindowedStream) for name in vars(kind) if name[0] != "_"}
    missing = {(kind, name) for kind, name in public if name not in NO_STEPS} | {(StreamBuilder, "sql")}

    def watch(kind, name):
        method = getattr(kind, name)

        def call(*arguments, **options):
            missing.discard((kind, name))
            return method(*arguments, **options)

        monkeypatch.setattr(kind, name, call)

    for kind, name in list(missing):
        watch(kind, name)
    for name in STEPS:
        build_chain([name], "upsert", seed=1)
    for end in ENDS:
        build_chain([], end, seed=1)
    assert missing == set()
