"""Follows a page of the guide as a reader would: saves its files, runs its programs, and types its commands.

| block | what happens |
|---|---|
| any with `title="NAME"` | it is saved under that name. A `diff` changes that file instead |
| `python` without a title | it runs as a script. It must print what the next block shows, if that is a `text` block |
| `console` | each `$` line runs in a shell, and must print the lines below it. `rainband up` stays running |
| `sh`, `py` and others | they do not run here, because they need another machine or another product |

In the output, a line `...` stands for any lines. Times, durations, process ids, ports and uploads may differ.
"""

import contextlib
import os
import re
import shlex
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

import psutil

import rainband
from kit.patience import PATIENCE

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
GUIDE = [page for page in sorted(DOCS.rglob("*.md")) if not page.is_relative_to(DOCS / "reference")]
FIRST_HOUR = [ROOT / "README.md", DOCS / "start" / "quickstart.md", DOCS / "start" / "tutorial.md"]
CONNECTORS = [page for page in GUIDE if page.parent.name == "connectors" and page.stem != "overview"]
BLOCK = re.compile(r'^```(?P<language>\w*)(?: title="(?P<title>[^"]+)")?\n(?P<text>.*?)^```$', re.M | re.S)
VARYING = re.compile(
    r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d|\d+\.\d+ ?m?s\b|pid \d+|127\.0\.0\.1:\d+|upload(ed)? /.*|id: [0-9a-f]{11}-\S+"
    r"|#token=\S+"
)
# Only a busy machine prints these.
PROGRESS = re.compile(
    r"^(still (replacing|loading)|warning: the code of .* s to import,|(\[.*%  )?[\d,]+ acked, [\d,]+ pending,) .*\n",
    re.M,
)
# These only look, so a reader would repeat them until the cluster has caught up.
QUESTION = re.compile(
    r"rainband (state|list|health|errors|versions|logs)\b|rainband dead-letters [\w-]+$|(sort|cat|python) "
)
LIMIT_S = 120 * PATIENCE


@dataclass(frozen=True)
class Block:
    language: str
    title: str | None
    text: str
    line: int


def blocks_of(text):
    return [Block(*found.groups(), text.count("\n", 0, found.start()) + 2) for found in BLOCK.finditer(text)]


def needs_a_cluster(page):
    return "\n$ rainband up" in page.read_text()


def needs_a_server(page):
    """Such a page names its server in a comment, such as `<!-- needs: kafka -->`."""
    return "<!-- needs: " in page.read_text()


def patched(program, diff):
    lines = diff.splitlines(keepends=True)
    old, new = ("".join(line[1:] for line in lines if line[0] != other) for other in "+-")
    assert program.count(old) == 1, f"the change does not fit:\n{diff}"
    return program.replace(old, new)


def is_as_shown(printed, shown):
    lines = VARYING.sub("#", shown).splitlines(keepends=True)
    pattern = "".join(r"(?:.*\n)*" if line == "...\n" else re.escape(line) for line in lines)
    return re.fullmatch(pattern, VARYING.sub("#", PROGRESS.sub("", printed))) is not None


class Reader:
    """Works in `folder`, which is also its home directory."""

    def __init__(self, folder):
        self.folder = folder / "work"
        self.folder.mkdir()
        self.terminals = contextlib.ExitStack()
        self.has_cluster = False
        self.transcript = []  # each command, what it has printed, and what the page shows
        import_path = [str(Path(rainband.__file__).parents[1]), os.environ.get("PYTHONPATH")]
        self.environment = os.environ | {
            "HOME": str(folder),
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "PYTHONPATH": os.pathsep.join(filter(None, import_path)),
        }

    def follow(self, *pages):
        """Each further page begins in an empty directory, and finds the cluster as the last one has left it."""
        with self.terminals:
            for number, text in enumerate(pages):
                if number:
                    self.folder = self.folder.with_name(f"work-{number}")
                    self.folder.mkdir()
                self.follow_page(text)

    def follow_page(self, text):
        blocks = blocks_of(text)
        for block, following in zip(blocks, [*blocks[1:], None], strict=True):
            if block.title:
                self.save(block)
            elif block.language == "python":
                has_output = following is not None and following.language == "text" and not following.title
                self.run_script(block, following.text if has_output else "")
            elif block.language == "console":
                for command, shown in re.findall(r"^\$ (.*)\n((?:(?!\$ ).*\n)*)", block.text, re.M):
                    self.type_in(command, shown)

    def save(self, block):
        file = self.folder / block.title
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(patched(file.read_text(), block.text) if block.language == "diff" else block.text)

    def run(self, command):
        where = {"cwd": self.folder, "env": self.environment, "stdin": subprocess.DEVNULL}
        return subprocess.run(["sh", "-c", command], capture_output=True, text=True, timeout=LIMIT_S, **where)

    def run_script(self, block, shown):
        (self.folder / "example.py").write_text(block.text)
        done = self.run("python example.py")
        assert done.returncode == 0, f"line {block.line}:\n{done.stderr}"
        assert is_as_shown(done.stdout, shown), f"line {block.line} prints:\n{done.stdout}"
        self.transcript.append((f"the script at line {block.line}", done.stdout + done.stderr, shown))

    def type_in(self, command, shown):
        if command.startswith("rainband up"):
            if not self.has_cluster:
                self.terminals.enter_context(self.second_terminal(command))
            return
        deadline, pause_s = time.monotonic() + LIMIT_S, 0.5
        while True:
            done = self.run(f"exec 2>&1; {command}")  # a reader sees warnings too
            if command.startswith("rainband submit"):
                warnings = re.findall(r"^(?:warning:|workers will not import) .*", PROGRESS.sub("", done.stdout), re.M)
                assert all(warning in shown for warning in warnings), f"$ {command}\n{done.stdout}"
            shows_a_failure = "error: " in shown or command.startswith("rainband health")
            if (done.returncode == 0 or shows_a_failure) and is_as_shown(done.stdout, shown):
                self.transcript.append((command, done.stdout, shown))
                return
            may_repeat = self.has_cluster and QUESTION.match(command) and time.monotonic() < deadline
            assert may_repeat, f"$ {command}\n{done.stdout}"
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, 4.0)  # each try starts an interpreter

    @contextlib.contextmanager
    def second_terminal(self, command):
        """Runs the cluster on free ports, because other tests run beside this one."""
        argv = [sys.executable, "-m", *shlex.split(command), "--port", "0", "-c", "ui.port=0"]
        with subprocess.Popen(argv, cwd=self.folder, env=self.environment, stdout=subprocess.PIPE, text=True) as up:
            try:
                assert any(line.startswith("next:") for line in up.stdout)
                self.has_cluster = True
                yield
            finally:
                below = psutil.Process(up.pid).children(recursive=True)
                up.terminate()
                for process in psutil.wait_procs(below, timeout=LIMIT_S)[1]:
                    process.kill()
