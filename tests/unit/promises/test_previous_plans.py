"""Each example, as the previous release builds it, passes the checks of today's Nimbus and workers."""

import json
import subprocess
import sys
from pathlib import Path

from kit.previous_release import ROOT
from kit.releases import RELEASES
from rainband.build import PREVIOUS_RELEASE, VERSION

SCRIPT = Path(__file__).with_name("packed_jobs.py")
URL = "http://127.0.0.1:1"  # nothing runs, so nothing connects
ARGUMENTS = {
    "async_http": [URL],
    "card_decisions": ["127.0.0.1:1"],
    "embeddings": [URL],
    "folder_embeddings": ["/documents"],
    "kafka_to_postgres": ["127.0.0.1:1", "sqlite:////sales.db"],
    "label_messages": [__file__, URL],
    "tickets": ["/shop", "127.0.0.1:1"],
    "trending_tags": [URL],
    "word_count": [__file__],
}


def test_the_previous_release_is_the_newest_frozen_one(previous_release):
    assert previous_release.version == PREVIOUS_RELEASE != VERSION


def test_the_previous_release_has_the_sqlglot_of_its_own_lock(previous_release):
    lock = subprocess.check_output(["git", "show", f"{RELEASES[-1]}:tests/constraints.txt"], cwd=ROOT, text=True)
    assert (ROOT / "tests" / "previous-release.txt").read_text().split()[-1] in lock.split()


def test_the_examples_of_the_previous_release_load(previous_release, tmp_path):
    examples = previous_release.folder / "examples"
    files = [*examples.glob("*.py"), *examples.glob("*.sql"), examples / "javascript" / "words.py"]
    jobs = {str(file): ARGUMENTS.get(file.stem, []) for file in files}
    # Few examples have a model.
    for file in ROOT.glob("tests/faults/upgraded/**/*.py"):
        jobs[str(file)] = ARGUMENTS.get(file.stem, ["/rows.jsonl", "/out", "true"])
    script = [sys.executable, SCRIPT]
    subprocess.run([*previous_release.prefix, *script, "pack", tmp_path, json.dumps(jobs)], cwd=tmp_path, check=True)
    problems = json.loads(subprocess.check_output([*script, "check", tmp_path], cwd=tmp_path))
    assert problems == {Path(file).name: "" for file in jobs}
