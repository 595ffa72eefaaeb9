"""What people are told: of a failing seed, and of a campaign."""

from __future__ import annotations

import pytest

from simulation import reports
from simulation.campaign import run_seed
from simulation.corpus import read_corpus
from simulation.faults import Fault, Faults
from simulation.reports import commit, report
from simulation.totals import Totals

SEED = 3


def test_the_report_of_a_failure_says_all_that_is_needed_to_see_it_again(monkeypatch: pytest.MonkeyPatch) -> None:
    real = Faults._strike

    def strike(self: Faults, fault: Fault) -> None:
        if fault.kind == kind:
            self.world.wrong("T9", "a law for this test")
        real(self, fault)

    kind = run_seed(SEED).faults[-1].kind
    monkeypatch.setattr(Faults, "_strike", strike)
    outcome = run_seed(SEED)
    assert outcome.violation.startswith("T9: a law for this test")
    assert len(outcome.faults) > 2
    told = report(outcome, shrink=True)
    first, *_ = told.splitlines()
    assert first == f"commit {commit()} seed {SEED}: {outcome.violation}"
    whole, _, shrunk = told.partition(f"\nshrunk to 1 of {len(outcome.faults)} faults:\n")
    assert whole.count("\n  fault ") == len(outcome.faults)
    assert shrunk.count("\n  fault ") == 1
    assert f" {kind} lasts" in shrunk
    assert outcome.options.record() in whole
    assert f"\n  hash {outcome.hash} " in whole
    assert f"\nreplay: python -m tests.simulation --seed {SEED} --trace\n" in told
    assert told.endswith(f"add '{SEED} {outcome.options.edition} <what it showed>' to tests/simulation/corpus.txt")
    assert run_seed(SEED).hash == outcome.hash


def test_where_there_is_no_git_the_commit_is_unknown(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/nowhere")
    assert commit() == "unknown"
    monkeypatch.undo()
    monkeypatch.setattr(reports, "ROOT", "/")
    assert commit() == "unknown"


def test_a_campaign_names_its_bad_seeds_and_adds_up() -> None:
    totals = Totals(10, [(18, "D4"), (12, "A6")], 100, 200, 3)
    assert str(totals).startswith("10 seeds, 2 bad, 100 roots, 200 executions, 3 replays, ")
    assert totals.named() == "12 A6, 18 D4"


def test_a_line_of_the_corpus_needs_a_seed_an_edition_and_words() -> None:
    (known,) = read_corpus("# what is this\n\n17 1 some words\n")
    assert (known.seed, known.edition, known.showed) == (17, 1, "some words")
    with pytest.raises(ValueError, match="not enough values"):
        read_corpus("17 1\n")
