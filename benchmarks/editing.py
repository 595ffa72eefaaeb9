"""The editor: a preview after a change beside `rainband local` on the same rows, and a flow of 60 steps in Chromium."""

from __future__ import annotations

import itertools
import json
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from benchmarks.results import WrongCount
from kit.browser import Browser
from kit.editing import Served, User, rainband_edit
from rainband.errors import UsageError

ROWS = 1000
SCROLL_S = 3.0
SOURCE = """CREATE TABLE posts (WATERMARK FOR posted AS posted - INTERVAL 5 SECONDS)
WITH (connector = 'file', path = 'posts.jsonl');
"""
SIX_STEPS = """\
CREATE VIEW liked AS SELECT * FROM posts WHERE likes >= {likes};
CREATE VIEW scored AS SELECT *, 2 * likes + 1 AS score FROM liked;
CREATE VIEW tagged AS SELECT *, unnest(tags) AS tag FROM scored;
CREATE VIEW counted AS SELECT window_start, tag, sum(score) AS score
  FROM TUMBLE(tagged, posted, INTERVAL 1 MINUTE) GROUP BY ALL;
CREATE VIEW large AS SELECT * FROM counted WHERE score > 100;
CREATE VIEW named AS SELECT tag, score FROM large;
CREATE TABLE results WITH (connector = 'print');
INSERT INTO results SELECT * FROM named;
"""
FRAMES = "window.frames_ = []; (function count(now) { now && frames_.push(now); requestAnimationFrame(count); })()"


def write_posts(folder: Path) -> None:
    posts = [
        {
            "posted": f"2025-06-02T09:{n // 60:02}:{n % 60:02}Z",
            "author": {"name": f"user{n % 17}"},
            "likes": n * 7 % 50,
            "tags": [f"tag{n % 5}", f"tag{5 + n % 3}"],
        }
        for n in range(ROWS)
    ]
    (folder / "posts.jsonl").write_text("".join([json.dumps(post) + "\n" for post in posts]))


def sixty_steps() -> str:
    """A source, four steps in a row, and five branches of ten steps and a sink each."""
    statements, stem = [SOURCE], "posts"

    def chain(prefix: str, source: str, length: int) -> str:
        for n in range(length):
            name = f"{prefix}_{'filter' if n % 2 else 'score'}_{n}"
            query = f"* FROM {source} WHERE likes > {n}" if n % 2 else f"*, likes + {n} AS {name} FROM {source}"
            statements.append(f"CREATE VIEW {name} AS SELECT {query};")
            source = name
        return source

    stem = chain("all", stem, 4)
    for branch in ("web", "app", "mail", "shop", "chat"):
        window = f"TUMBLE({chain(branch, stem, 9)}, posted, INTERVAL 1 MINUTE)"
        statements.append(
            f"CREATE VIEW {branch}_counts AS SELECT window_start, count(*) AS n FROM {window} GROUP BY ALL;"
        )
        statements.append(f"CREATE TABLE {branch} WITH (connector = 'print');")
        statements.append(f"INSERT INTO {branch} SELECT * FROM {branch}_counts;")
    return "\n".join(statements)


def previewed(served: Served, text: str, **options: object) -> tuple[float, dict[str, Any]]:
    began = time.perf_counter()
    steps = served.post("/api/flows/preview", {"text": text, **options})[1]["steps"]
    seconds = time.perf_counter() - began
    if errors := [step["error"] for step in steps.values() if step["error"]]:
        raise WrongCount(f"the preview failed: {errors[0]}")
    return seconds, steps


def one_round(served: Served, likes: int) -> tuple[float, float, float]:
    """The seconds of the page's preview, of one that reads its samples anew, and of `rainband local`."""
    text = SOURCE + SIX_STEPS.format(likes=likes)
    page = {"keep_samples": True, "rows_max": 200, "as_text": True}
    previewed(served, SOURCE + SIX_STEPS.format(likes=0), **page)
    changed_s, changed = previewed(served, text, **page)  # the first step has changed, so all six run again
    fresh_s, fresh = previewed(served, text)
    Path(served.flows, "six.sql").write_text(text)
    began = time.perf_counter()
    command = [sys.executable, "-P", "-m", "rainband", "local", "six.sql"]
    printed = subprocess.run(command, cwd=served.flows, capture_output=True, text=True, check=True).stdout
    local_s = time.perf_counter() - began
    rows = sorted([list(json.loads(line).values()) for line in printed.splitlines() if line.startswith("{")])
    shown = sorted([[tag, int(score)] for tag, score in changed["results"]["rows"]])
    if not rows or not rows == shown == sorted(fresh["results"]["rows"]):
        raise WrongCount("the preview has other rows than rainband local")
    return changed_s, fresh_s, local_s


def scrolled(served: Served) -> dict[str, Any]:
    program = shutil.which("chromium")
    if program is None:
        raise UsageError("there is no chromium", "Install it: apt-get install chromium")
    Path(served.flows, "sixty.sql").write_text(sixty_steps())
    preview_s, steps = previewed(served, sixty_steps(), rows_max=200, as_text=True)
    with Browser(program, animated=True) as browser:
        browser.open(served.page)
        user = User(browser)
        user.click("sixty")
        user.choose_step("posts")
        if not len(user.steps()) == len(steps) == 60:
            raise WrongCount(f"the canvas has {len(user.steps())} steps")
        browser.run(FRAMES)
        end, farthest = time.monotonic() + SCROLL_S, 0
        for step in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count()):
            browser.mouse("mouseWheel", 500, 300, deltaX=60 if step // 25 % 2 == 0 else -60, deltaY=0)
            farthest = max(farthest, browser.run("document.querySelector('.board').scrollLeft"))
        frames = [after - before for before, after in itertools.pairwise(browser.run("frames_"))]
    if not farthest:
        raise WrongCount("the canvas has not scrolled")
    return {
        "sixty_steps_preview_s": round(preview_s, 3),
        "sixty_steps_frames_per_s": round(1e3 * len(frames) / sum(frames), 1),
        "sixty_steps_longest_frame_ms": round(max(frames)),
    }


def compare(rounds: int) -> dict[str, Any]:
    with tempfile.TemporaryDirectory() as home, rainband_edit(Path(home, "flows"), Path(home)) as served:
        write_posts(Path(served.flows))
        times = [one_round(served, likes) for likes in range(1, rounds + 1)]
        changed_s, fresh_s, local_s = map(statistics.median, zip(*times, strict=True))
        return {
            "preview_s": round(changed_s, 3),
            "preview_with_new_samples_s": round(fresh_s, 3),
            "local_s": round(local_s, 3),
            "preview_ratio": round(changed_s / local_s, 3),
            "preview_with_new_samples_ratio": round(fresh_s / local_s, 3),
            **scrolled(served),
        }
