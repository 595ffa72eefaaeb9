"""Whether a class has the option `call_timeout_s` depends on what its code does, and never on its layout."""

import ast
import io
import tokenize

import pytest

from rainband.topology.code.bytecode import describe_read

ONLY_STORES = [
    "self.X = X",
    "self.X = X if X is not None else 5",
    "self.X = X or self.X",
    "self.X = float(min(X, other, 5) if other else X)",
    "self.X: float = X",
    "self.other, self.X = other, X",
    "self.X, self.other = X, other",
    "self.X = self.copy = X",
    "self.copy = self.X = X",
    "self.X = tuple([item for item in X if item])",
    "self.X = (*X, KeyError)",
    "self.X = other.get('X', 5)",
    "self.X = getattr(other, 'X', 5)",
    "if X is not None:\n  self.X = X",
    "if X and other:\n  self.X = X\nelse:\n  self.X = 5\nself.client = dict(host=other)",
    "if isinstance(X, (int, float)):\n  self.X = X",
    "if other.X is not None:\n  self.X = other.X",
    "if X is None:\n  X = 5\nself.X = X",
    "X = X or 5\nself.X = X",
    "seconds = X or 5\nself.X = seconds",
    "if (seconds := X) is not None:\n  self.X = seconds",
    "if not 0 < X < 60:\n  raise ValueError(f'{X} is out of range')\nself.X = X",
    "assert X > 0, X\nself.X = X",
    "try:\n  self.X = float(X)\nexcept TypeError:\n  pass",
    "for _ in other:\n  if X:\n    self.X = X",
]
PASSES_ON = [
    "self.X = X\nself.client = dict(timeout=X)",
    "self.client = dict(timeout=X, host=1 if other else 2)\nself.X = X",
    "self.client = dict(timeout=X or 5)\nself.X = X",
    "self.X = X\nself.other, self.timeout = other, X",
    "self.X = X\nother.connect(X)",
    "self.X = X\nother['timeout'] = X",
    "if X:\n  self.X = X\n  super().__init__(X)",
    "self.X = X\nclient = dict(timeout=X)\nself.client = client",
    "self.X = X\nself.connect = lambda: dict(timeout=X)",
    "self.X = X\nself.clients = [dict(timeout=X) for _ in other]",
]
READS = ["self.X = X\nprint(self.X)", "if self.X:\n  pass", "return getattr(self, 'X')"]


def layouts_of(body):
    """The source as it is, with its statements on one line, and with each token on a line of its own."""
    yield body
    if ":\n" not in body:
        yield body.replace("\n", "; ")
    lines = []
    for line in body.splitlines():
        tokens = [token for token in tokenize.generate_tokens(io.StringIO(line).readline) if token.string.strip()]
        breaks = [] if "f'" in line else [token.start[1] for token in tokens[1:]]
        for column in reversed(breaks):
            line = f"{line[:column]} \\\n{line[column:]}"
        lines.append(line)
    yield "\n".join(lines)


def reads_in(body):
    trees, reads = set(), set()
    for layout in layouts_of(body):
        source = "class Ask:\n def __init__(self, other, X):\n  " + layout.replace("\n", "\n  ")
        names = {}
        exec(compile(source.replace("X", "call_timeout_s"), "job.py", "exec"), names)
        trees.add(ast.dump(ast.parse(source)))
        reads.add(describe_read(object.__new__(names["Ask"]), "call_timeout_s"))
    assert len(trees) == 1
    return reads


@pytest.mark.parametrize("body", ONLY_STORES)
def test_storing_testing_or_rejecting_a_value_is_no_read(body):
    assert reads_in(body) == {""}


@pytest.mark.parametrize("body", PASSES_ON)
def test_a_value_that_is_passed_on_has_a_meaning_of_its_own(body):
    assert reads_in(body) == {"Ask.__init__() also uses that value for something else"}


@pytest.mark.parametrize("body", READS)
def test_a_read_of_the_attribute_is_named(body):
    assert reads_in(body) == {"Ask.__init__() reads an attribute of that name"}
