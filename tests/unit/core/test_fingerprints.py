"""Which edit each fingerprint of code sees, and that their stored digests stay valid."""

import sys

import pytest

from rainband.core.fingerprints.callees import fingerprint_callees
from rainband.core.fingerprints.classes import fingerprint_class
from rainband.core.fingerprints.constants import makings_of
from rainband.core.fingerprints.keys import fingerprint_function
from rainband.tables.answer_store import _hash_of

FINGERPRINTS = {
    "key": fingerprint_function,
    "class": lambda f: fingerprint_class(
        type("Stored", (), {"__setstate__": f, "__module__": "job"}), frozenset({"__setstate__"})
    ),
    "answers": lambda f: _hash_of(makings_of(f)).hex()[:16],
    "notice": fingerprint_callees,
}

# Each program is run with 0 and with 1 in place of its `@@`. An edit that "answers" sees discards them.
EDITS = {
    "code": ("def f(x): return x + @@", "key class answers notice"),
    "constant": ("N = @@\ndef f(x): return x + N", "key class answers notice"),
    "default": ("def f(x, n=@@): return x + n", "key class answers notice"),
    "dict": ("N = {'a': @@}\ndef f(x): return N[x]", "class answers notice"),
    "closure": ("f = (lambda n: lambda x: x + n)(@@)", "key answers notice"),
    "docstring": ("def f(x):\n 'Version @@.'\n return x", "class answers"),
    "comment": ("def f(x): return x  # @@", ""),
    "helper": ("def g(x): return x + @@\ndef f(x): return g(x)", "key class notice"),
    "helper's helper": ("def h(): return @@\ndef g(): return h()\ndef f(x): return g()", "key class notice"),
    "helper's constant": ("N = @@\ndef g(): return N\ndef f(x): return g()", "key class notice"),
    "helper's dict": ("N = {'a': @@}\ndef g(x): return N[x]\ndef f(x): return g(x)", "class notice"),
    "helper's docstring": ("def g(x):\n 'Version @@.'\n return x\ndef f(x): return g(x)", "class"),
    "helper's counter": ("n = @@\ndef g():\n global n\n n += 1\ndef f(x): return g()", "class"),
    "cached helper": ("import functools\n@functools.cache\ndef g(): return @@\ndef f(x): return g()", "key notice"),
    "helper in a dict": ("G = {'a': lambda: @@}\ndef f(x): return G[x]()", "class notice"),
    "helper in a module": (
        "import types\nm = types.ModuleType('m')\nm.g = lambda: @@\nf = lambda x: m.g()",
        "key class notice",
    ),
    "method of a global": ("class G:\n def g(self): return @@\nc = G()\ndef f(x): return c.g()", "notice"),
    "own method": ("class F:\n def g(self): return @@\n def __call__(self, x): return self.g()\nf = F()", "key notice"),
    "unused function": ("def g(): return @@\ndef f(x): return x", ""),
}


def function_in(program):
    names = {"__name__": "job"}
    exec(compile(program, "job.py", "exec"), names)
    return names["f"]


@pytest.mark.parametrize("edit", EDITS)
def test_which_fingerprints_see_an_edit(edit):
    program, expected = EDITS[edit]
    before, again, after = [function_in(program.replace("@@", number)) for number in "001"]
    assert [name for name, digest in FINGERPRINTS.items() if digest(before) != digest(again)] == []
    assert [name for name, digest in FINGERPRINTS.items() if digest(before) != digest(after)] == expected.split()


@pytest.mark.skipif(sys.version_info[:2] != (3, 14), reason="digests depend on the version of Python")
def test_the_digests_of_an_earlier_release_stay_valid():
    function = function_in("N, M = 3, {'a': 1}\ndef g(x): return x + N\ndef f(x, y='b'): return g(M[x]), y")
    assert fingerprint_function(function, as_before=True) == "a561976622c5ab74"
    assert [FINGERPRINTS[name](function) for name in ("class", "answers")] == [
        "2135ca6cc9d17498",
        "e89a343590f89b84",
    ]
