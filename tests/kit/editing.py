"""`rainband edit` as a process, and a user who works on its page with a mouse and a keyboard."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kit.browser import Browser
from rainband.messaging.keys import key_file


@dataclass
class Served:
    page: str
    token: str
    flows: str = ""
    nimbus: str = ""

    @property
    def address(self) -> str:
        return self.page.partition("/#")[0]

    def post(self, path: str, body: object, **headers: str) -> tuple[int, Any]:
        headers = {"content-type": "application/json", "authorization": f"Bearer {self.token}", **headers}
        request = urllib.request.Request(self.address + path, json.dumps(body).encode(), headers)
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=180) as answer:
                return answer.status, json.load(answer)
        except urllib.error.HTTPError as error:
            with error:
                return error.code, json.load(error)


@contextmanager
def rainband_edit(folder: Path, home: Path, *options: str) -> Iterator[Served]:
    """With its own cluster, unless the options name one."""
    command = [
        sys.executable,
        "-P",
        "-m",
        "rainband",
        "edit",
        str(folder),
        "--json",
        "--port=0",
        "-cnimbus.port=0",
        *options,
    ]
    variables = {**os.environ, "HOME": str(home), "RAINBAND_KEYS_DIR": str(key_file().parent)}  # the key of the tests
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=variables) as process:
        try:
            assert process.stdout is not None
            yield Served(**json.loads(process.stdout.readline()))
        finally:
            process.terminate()


class User:
    def __init__(self, browser: Browser) -> None:
        self.browser = browser

    def element(self, selector: str, text: str = "") -> str:
        """An expression for the last element that fits and can be used. An open dialog hides all others."""
        within = "(document.querySelector('dialog[open]') ?? document)"
        fits = "!one.disabled && one.checkVisibility()"
        fits += f" && one.innerText.split('\\n')[0] === {json.dumps(text)}" * bool(text)
        found = f"[...{within}.querySelectorAll({json.dumps(selector)})].findLast((one) => {fits})"
        self.browser.until_true(f"!!{found}")
        return found

    def _middle(self, selector: str, text: str = "") -> list[float]:
        element = self.element(selector, text)
        self.browser.run(f"{element}.scrollIntoView({{block: 'nearest', inline: 'nearest'}})")
        return self.browser.run(
            f"(({{x, y, width, height}}) => [x + width / 2, y + height / 2])({element}.getBoundingClientRect())"
        )

    def click(self, text: str = "", selector: str = "button, a, summary, .chips label") -> None:
        place = self._middle(selector, text)
        for event in ("mousePressed", "mouseReleased"):
            self.browser.mouse(event, *place, button="left", clickCount=1)
        self.settle()

    def trigger(self, text: str = "", selector: str = "button, a, summary") -> None:
        """Click an element of a live page, where it may move between a look at its place and the mouse's click."""
        element = self.element(selector, text)
        self.browser.until_true(f"((one) => !!one && (one.click(), true))({element})")
        self.settle()

    def choose_step(self, name: str) -> None:
        self.click(selector=f"[data-step={json.dumps(name)}]")

    def drag(self, source: str, target: str) -> None:
        start, end = (
            self._middle(f"[data-step={json.dumps(source)}] + .port"),
            self._middle(f"[data-step={json.dumps(target)}]"),
        )
        self.browser.mouse("mousePressed", *start, button="left", clickCount=1)
        self.browser.mouse("mouseMoved", *end, button="left", buttons=1)
        self.browser.mouse("mouseReleased", *end, button="left", clickCount=1)
        self.settle()

    def enter(self, name: str, text: str) -> None:
        """Replace what is in the field of that name, and leave it."""
        element = self.element(f"[name={json.dumps(name)}]")
        self.browser.run(f"{element}.focus(); {element}.select()")
        self.browser.type(text)
        self.browser.run("document.activeElement.blur()")
        self.settle()

    def select(self, name: str, value: str) -> None:
        """The list of a <select> is no part of the page, so no mouse reaches it."""
        element = self.element(f"select[name={json.dumps(name)}]:has([value={json.dumps(value)}])")
        self.browser.run(f"{element}.value = {json.dumps(value)}; {element}.dispatchEvent(new Event('change'))")
        self.settle()

    def press(self, *keys: str, ctrl: bool = False) -> None:
        for key in keys:
            self.browser.press(key, ctrl=ctrl)
            self.settle()

    def settle(self) -> None:
        """Wait until the page has had all its answers, and has drawn them."""
        frames = "new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))"
        self.browser.until_true(f"{frames}.then(() => !document.querySelector('[aria-busy=true]'))")

    def steps(self) -> list[str]:
        return self.browser.run("[...document.querySelectorAll('.step')].map((one) => one.dataset.step)")

    def rows(self) -> list[dict[str, str]]:
        """Those in the preview."""
        names = self.browser.run("[...document.querySelectorAll('.rows th')].map((one) => one.firstChild.data)")
        rows = self.browser.run(
            "[...document.querySelectorAll('.rows tbody tr')].map(({cells}) => [...cells].map((td) => td.innerText))"
        )
        return [dict(zip(names, row, strict=True)) for row in rows]
