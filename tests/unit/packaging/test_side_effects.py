"""Which of the modules that workers do not import are worth a warning."""

import sys

import pytest

from rainband.cli.submitting.upload import print_left_behind
from rainband.packaging import userfile

PARTS = """
from rainband import Bolt
RULES = []
class Plugin: pass
class Alert(Bolt):
    def execute(self, tup): pass
def rule(function):
    RULES.append(function)
def make_alert():
    return Alert()
"""
JOB = """
import logging, os, sys
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
import shop_parts
from shop_parts import RULES, Alert, Plugin, make_alert, rule
from rainband.streams import StreamBuilder
builder = StreamBuilder("shop")
rows = builder.source([1])
rows.map(lambda n: RULES.append(n)).to("alert", Alert())
topology = builder.create_topology()
"""


@pytest.fixture
def warnings_for(tmp_path):
    def load(code):
        (tmp_path / "shop_parts.py").write_text(PARTS)
        (tmp_path / "shop_job.py").write_text(JOB + code)
        userfile.load_topology(tmp_path / "shop_job.py")
        assert "shop_job" in sys.modules
        lines = []
        print_left_behind(["shop_job"], lines.append)
        return lines

    yield load
    userfile._forget()


@pytest.mark.parametrize(
    "code",
    [
        "log = logging.getLogger(__name__); WAIT = timedelta(int(os.environ.get('WAIT', 1)))",
        "@dataclass(frozen=True)\nclass Order:\n n: int\nORDERS = [Order(n) for n in range(2)]",
        "class Loud(Alert):\n def prepare(self, context): logging.basicConfig()",
        "if __name__ == '__main__': logging.basicConfig()",
        "config = {}; config['a'] = 1; bolt = Alert(); bolt.limit = 2",
        "DATA = str((Path(__file__).parent / 'data').resolve())",
        "bolt = make_alert()",
        "def other(t):\n b = StreamBuilder('x'); s = b.source(t.split()); s = s.map(str); return b.create_topology()",
    ],
)
def test_a_module_that_only_imports_defines_and_builds_is_not_named(warnings_for, code):
    assert warnings_for(code) == []


@pytest.mark.parametrize(
    "code",
    [
        "RULES.append(str)",
        "RULES += [str]",
        "rules = RULES; rules.append(str)",
        "rules = []; rules = RULES; rules.append(str)",
        "result = rule(str)",
        "@rule\ndef check(n): pass",
        "class Mine(Plugin): pass",
        "class Mine:\n rule(str)",
        "Alert.limit = 5",
        "setattr(shop_parts, 'LIMIT', 5)",
        "if not rows: os.environ['TZ'] = 'UTC'",
        "if not rows: sys.path.insert(0, 'lib')",
        "log = logging.getLogger('shop_job'); log.setLevel(0)",
        "def other():\n shop_parts.LIMIT = 5\n return builder.create_topology()",
        "def set_up():\n global LIMIT\n LIMIT = 1\nset_up()",
        "def set_up(n):\n if n: set_up(n - 1)\n rule(n)\nset_up(1)",
        "set_up = lambda: rule(1)\nset_up()",
    ],
)
def test_a_module_that_sets_something_up_is_named(warnings_for, code):
    (warning,) = warnings_for(code)
    assert warning.startswith("workers will not import shop_job;")
    assert "If it only builds the topology, nothing is missing" in warning
