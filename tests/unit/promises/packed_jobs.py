"""Packs jobs with one release, and passes them through the checks of another.

python packed_jobs.py pack FOLDER JOBS      JOBS is JSON: the arguments of each job, by the path of its file
python packed_jobs.py check FOLDER          prints, as JSON, the problem of each job, or ""
"""

import json
import sys
from pathlib import Path
from types import ModuleType

from rainband.packaging.bundle import open_bundle, pack

# The jobs need these only while they run, and the quick tests do not install them.
STAND_INS = """huggingface_hub onnxruntime openai opentelemetry opentelemetry.sdk.trace opentelemetry.sdk.trace.export
    river.linear_model tokenizers"""


class AbsentLibrary(ModuleType):
    """Lets a job import any name from it."""

    def __getattr__(self, name):
        if name.startswith("__"):
            raise AttributeError(name)
        return object


def pack_jobs(folder, jobs):
    from rainband.cli.targets import load_target

    for file, arguments in jobs.items():
        plan, bundle = pack(load_target(file, tuple(arguments), {}, None))
        (folder / f"{Path(file).name}.plan").write_bytes(plan.encode())
        (folder / f"{Path(file).name}.bundle").write_bytes(bundle)


def check_job(plan_file):
    """Return what Nimbus or a worker has against a packed job."""
    from rainband.nimbus.deploys.admission import problems_of
    from rainband.topology.plan import Plan
    from rainband.worker.process.load_check import load_code

    plan = Plan.decode(plan_file.read_bytes())
    home = plan_file.with_suffix(".home")
    open_bundle(plan_file.with_suffix(".bundle").read_bytes(), home)
    return "; ".join(problems_of(plan)) or load_code(home, plan).problem


if __name__ == "__main__":
    sys.modules.update({name: AbsentLibrary(name) for name in STAND_INS.split()})
    folder = Path(sys.argv[2])
    if sys.argv[1] == "pack":
        pack_jobs(folder, json.loads(sys.argv[3]))
    else:
        print(json.dumps({plan_file.stem: check_job(plan_file) for plan_file in sorted(folder.glob("*.plan"))}))
