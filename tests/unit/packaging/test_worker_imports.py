"""Which of a project's modules reach the workers."""

import sys

import pytest

from rainband import complete_topology
from rainband.errors import InvalidTopology
from rainband.packaging import userfile
from rainband.packaging.unimported_modules import modules_left_behind, recording_imports

FILES = {
    "pay/__init__.py": "",
    "pay/shared.py": "RULES = []",
    "pay/steps.py": """
from typing import TYPE_CHECKING
from . import shared
if TYPE_CHECKING:
    import pay.rules
def check(n): return [rule(n) for rule in shared.RULES]
""",
    "pay/rules.py": "from pay.shared import RULES; RULES.append(str)",
    "pay/setup.py": "import importlib; importlib.import_module('pay.rules')",
    "pay/extra.py": "from pay.shared import RULES; RULES.append(float)",
    "pay_job.py": """
import pay.setup
from pay.steps import check
from rainband.streams import StreamBuilder
builder = StreamBuilder("pay")
builder.source([1]).map(lambda n: check(n))
topology = builder.create_topology()
""",
}


@pytest.fixture
def job(tmp_path):
    (tmp_path / "pay").mkdir()
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    yield tmp_path / "pay_job.py"
    userfile._forget()
    sys.modules.pop("pay.extra", None)


def loaded(job, listed):
    return userfile.load_topology(job).with_config({"topology.worker.imports": listed})


@pytest.mark.parametrize(
    ("listed", "left"), [([], ["pay.rules", "pay.setup", "pay_job"]), (["pay.setup"], ["pay_job"]), (["pay_job"], [])]
)
def test_modules_that_only_submit_imports_are_named(job, listed, left):
    with recording_imports() as log:
        topology = loaded(job, listed)
    assert modules_left_behind(topology, topology.project, log) == left


def test_a_local_run_imports_them_too(job):
    complete_topology(loaded(job, ["pay.extra"]))
    assert sys.modules["pay.steps"].check(1) == ["1", 1.0]


@pytest.mark.parametrize("name", ["pay.setpu", "pay/setup.py"])
def test_a_wrong_name_is_explained(job, name):
    with pytest.raises(InvalidTopology, match=r"topology\.worker\.imports: .*List module names"):
        complete_topology(loaded(job, [name]))
