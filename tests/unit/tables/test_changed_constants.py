"""Kept answers belong to the code of a function and to all its constants."""

from contextlib import closing
from types import SimpleNamespace

import pytest

from rainband.tables.answer_store import KeptAnswers

CONTEXT = SimpleNamespace(topology="job", component="step")
PROGRAMS = [
    "def f(text): return ask(text, ['a', 'b', {}])",
    "def f(text): return text in {{'a', 'b', {}}}",
    "def f(text): return [ask(text, (1, (2, {}))) for _ in text]",
    "MESSAGES = [{{'role': 'system', 'content': [{}]}}]\ndef f(text): return ask([*MESSAGES, text])",
    "TEMPERATURE = {}\nasync def f(text): return await ask(text, TEMPERATURE)",
    "def f(text, *, labels=[{}]): return ask(text, labels)",
    "from functools import partial\nf = partial(sorted, key=[{}])",
    "def make(labels): return lambda text: ask(text, labels)\nf = make({{{}}})",
    "class F:\n def __init__(self): self.top = {}\n def __call__(self, text): return ask(text, self.top)\nf = F()",
    "class Base: top = [{}]\nclass F(Base):\n def label(self, text): return ask(text, self.top)\nf = F().label",
    "class Settings: top = {}\ndef f(text): return ask(text, Settings.top)",
    "from dataclasses import make_dataclass as m\nS = m('S', ['top'])({})\ndef f(text): return ask(text, S)",
    "f = '{}: {{}}'.format",
]
VARIABLES = [
    "calls = [{}]\ndef f(text): calls.append(text)",
    "calls = {}\ndef f(text):\n global calls\n calls += 1",
    "cache = {{'a': {}}}\ndef f(text): cache[text] += 1",
    "class F:\n calls = {}\n def __call__(self, text): self.calls += 1\nf = F()",
    "class World: calls = [{}]\ndef f(text): World.calls.append(text)",
]


def answers_of(folder, program, constant):
    names = {}
    exec(program.format(constant), names)
    return KeptAnswers(folder, 1, names["f"])


def kept(answers, answer):
    """The answer that a step gives if its function would return `answer`."""
    answers.open(CONTEXT)
    with closing(answers):
        key = answers.key_of("text")
        found = answers.find(key)
        answers.keep({} if found else {key: answer})
        return found[0] if found else answer


@pytest.mark.parametrize("program", PROGRAMS)
def test_another_constant_has_its_own_answers(tmp_path, program):
    runs = [(7, "first"), (8, "second"), (7, "again"), (8, "again")]
    found = [kept(answers_of(tmp_path, program, constant), answer) for constant, answer in runs]
    assert found == ["first", "second", "first", "second"]


@pytest.mark.parametrize("program", VARIABLES)
def test_what_the_function_changes_is_no_constant(tmp_path, program):
    assert [kept(answers_of(tmp_path, program, count), count) for count in (7, 8)] == [7, 7]


def test_the_first_matching_code_adopts_the_answers_of_0_3_0(tmp_path):
    # This function has neither bytecode nor a module, both of which differ between Pythons and are part of the hash.
    program = "MODEL, LABELS = 'small', [{}]\nfrom functools import partial\nf = partial(str.format, MODEL, LABELS)"
    old = answers_of(tmp_path, program, 7)
    assert old.version.hex()[:16] == "e902d05e2b6761c1"
    old._is_heir = lambda: True  # that release stored its answers under the version, and recorded no heir
    assert kept(old, "old") == "old"
    assert [kept(answers_of(tmp_path, program, constant), constant) for constant in (7, 8, 7)] == ["old", 8, "old"]
