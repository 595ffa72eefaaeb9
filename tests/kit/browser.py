"""A real Chromium, driven over a pipe by its own protocol: what a person would see, and what the console says."""

from __future__ import annotations

import base64
import json
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

PATIENCE_S = 60.0
KEYS = {"Enter": 13, "Escape": 27, "ArrowLeft": 37, "ArrowRight": 39, "ArrowDown": 40, "Delete": 46, "F2": 113}

UNUSED_FEATURES = (
    "WebUIOmniboxPopup", "WebUIOmniboxAimPopup", "InitialWebUI", "WebUIReloadButton", "PreloadTopChromeWebUI",
    "SpareRendererForSitePerProcess", "Translate", "OptimizationHints", "MediaRouter",
    "BackForwardCache", "ProactivelySwapBrowsingInstance", "RenderDocument",
    # A page's icon may be fetched after `open` has left for about:blank, from which these would refuse loopback.
    "LocalNetworkAccessChecks", "BlockInsecurePrivateNetworkRequests",
)  # fmt: skip


def chromium() -> str:
    from kit import needs  # the benchmarks use this file without pytest

    return needs.program("chromium")


class Browser:
    """One tab. `console` has its errors and warnings, `requests` every address it asked for. Use with `with`.

    Without `animated`, the page is asked to keep still, because what moves costs the tests processor time.
    """

    def __init__(
        self, program: str = "chromium", *, width: int = 1280, height: int = 900, animated: bool = False
    ) -> None:
        self._animated = animated
        self.console: list[str] = []
        self.requests: list[str] = []
        self._late_requests: set[str] = set()
        self._home = tempfile.TemporaryDirectory(prefix="chromium-", ignore_cleanup_errors=True)
        theirs_in, self._out = os.pipe()
        self._in, theirs_out = os.pipe()
        options = f"--headless=new --no-sandbox --disable-gpu --disable-dev-shm-usage --user-data-dir={self._home.name}"
        options += " --disable-background-networking --disable-component-update"  # a test talks only to its own servers
        # Otherwise it would load parts of its window that are never shown, and start a process for each page.
        options += " --disable-extensions --no-first-run --disable-site-isolation-trials --process-per-site"
        options += f" --disable-features={','.join(UNUSED_FEATURES)}"
        # Chromium speaks on the descriptors 3 and 4; only a shell can put ours there.
        command = f'exec "$0" {options} --remote-debugging-pipe about:blank 3<&{theirs_in} 4>&{theirs_out}'
        self._process = subprocess.Popen(
            ["bash", "-c", command, program],
            pass_fds=(theirs_in, theirs_out),
            start_new_session=True,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        self.pid = self._process.pid
        os.close(theirs_in)
        os.close(theirs_out)
        self._rest = b""
        self._number = self._loads = 0
        self._session = ""
        while not (tabs := self._call("Target.getTargets", filter=[{"type": "page"}])["targetInfos"]):
            time.sleep(0.05)
        self._attach(tabs[0]["targetId"])
        self.resize(width, height)

    def _attach(self, tab: str) -> None:
        self._session = ""
        self._session = self._call("Target.attachToTarget", targetId=tab, flatten=True)["sessionId"]
        for domain in ("Page", "Runtime", "Log", "Network"):
            self._call(f"{domain}.enable")

    @contextmanager
    def second_tab(self) -> Iterator[None]:
        """Inside the block, everything happens in a new tab. Then that is closed."""
        first, self._session = self._session, ""
        tab = self._call("Target.createTarget", url="about:blank")["targetId"]
        try:
            self._attach(tab)
            self.resize(1280, 900)
            yield
        finally:
            self._session = ""
            self._call("Target.closeTarget", targetId=tab)
            self._session = first
            self._call("Page.bringToFront")

    def __enter__(self) -> Browser:
        return self

    def __exit__(self, *_: object) -> None:
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        os.close(self._in)
        os.close(self._out)
        self._home.cleanup()

    def resize(self, width: int, height: int, *, dark: bool = False) -> None:
        """The size of the window, and the colours its owner prefers."""
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 500}
        self._call("Emulation.setDeviceMetricsOverride", **size)
        scheme = {"name": "prefers-color-scheme", "value": "dark" if dark else "light"}
        still = {"name": "prefers-reduced-motion", "value": "" if self._animated else "reduce"}
        self._call("Emulation.setEmulatedMedia", features=[scheme, still])

    def open(self, address: str) -> None:
        """Load the page, so that nothing of the one before can be taken for it, as when only the fragment changes."""
        self._call("Page.navigate", url="about:blank")
        self._call("Page.navigate", url=address)

    def log_in(self, link: str) -> None:
        """Open a link with a token, which this tab keeps from then on."""
        self.open(link)
        self.until_true("location.protocol === 'http:' && !location.hash.startsWith('#token=')")

    def reload(self) -> None:
        """Returns when the page has loaded again, also if it has asked whether to leave."""
        before = self._loads
        self._call("Page.reload")
        while self._loads == before:
            event = self._next()
            self._note(event.get("method", ""), event.get("params", {}))

    def run(self, script: str) -> Any:
        """The value of an expression in the page."""
        answer = self._call("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True)
        if "exceptionDetails" in answer:
            raise AssertionError(f"{script}: {answer['exceptionDetails']}")
        return answer["result"].get("value")

    def mouse(self, event: str, x: float, y: float, **more: object) -> None:
        """An event such as `mouseMoved` at that place of the window."""
        self._call("Input.dispatchMouseEvent", type=event, x=x, y=y, **more)

    def press(self, key: str, *, ctrl: bool = False) -> None:
        """A key such as `a`, `Enter` or `ArrowLeft`."""
        code = KEYS.get(key) or ord(key.upper())
        text = "" if ctrl else "\r" if key == "Enter" else key if len(key) == 1 else ""
        for event in ("keyDown", "keyUp"):
            self._call(
                "Input.dispatchKeyEvent", type=event, key=key, windowsVirtualKeyCode=code, modifiers=2 * ctrl,
                text=text * (event == "keyDown"),
            )  # fmt: skip

    def type(self, text: str) -> None:
        """Into the element that has the focus."""
        self._call("Input.insertText", text=text)

    def text(self) -> str:
        """What can be read on the page."""
        return str(self.run("document.body?.innerText ?? ''"))

    def until_true(self, script: str) -> None:
        """Wait for it. Raises AssertionError with the page's text and its console when it does not come."""
        began = time.monotonic()
        while not self.run(script):
            waited_s = time.monotonic() - began
            if waited_s > PATIENCE_S:
                raise AssertionError(f"never came: {script}\n{self.text()}\n{self.console}")
            time.sleep(min(0.5, 0.05 + waited_s / 5))

    def until_text(self, text: str) -> None:
        """Wait until it can be read on the page."""
        self.until_true(f"document.body?.innerText.includes({json.dumps(text)})")

    def picture(self, path: Path, *, whole: bool = False) -> None:
        """A PNG of the window, or of the `whole` page."""
        answer = self._call("Page.captureScreenshot", format="png", captureBeyondViewport=whole)
        path.write_bytes(base64.b64decode(answer["data"]))

    def _call(self, method: str, **parameters: object) -> dict[str, Any]:
        self._number += 1
        message = {"id": self._number, "method": method, "params": parameters}
        if self._session:
            message["sessionId"] = self._session
        os.write(self._out, json.dumps(message).encode() + b"\0")
        while True:
            answer = self._next()
            if answer.get("id") == self._number:
                if "error" in answer:
                    raise AssertionError(f"{method}: {answer['error']}")
                found: dict[str, Any] = answer["result"]
                return found
            self._note(answer.get("method", ""), answer.get("params", {}))

    def _next(self) -> dict[str, Any]:
        while b"\0" not in self._rest:
            part = os.read(self._in, 1 << 20)
            if not part:
                raise AssertionError("the browser has ended")
            self._rest += part
        line, self._rest = self._rest.split(b"\0", 1)
        message: dict[str, Any] = json.loads(line)
        return message

    def _note(self, event: str, told: dict[str, Any]) -> None:
        if event == "Network.requestWillBeSent":
            self.requests.append(told["request"]["url"])
            # Chromium may fetch a page's icon after `open` has left that page. The server refuses other origins.
            if told["documentURL"] == "about:blank":
                self._late_requests.add(told["requestId"])
        elif event == "Page.loadEventFired":
            self._loads += 1
        elif event == "Page.javascriptDialogOpening":  # such as the question before leaving, which would block the tab
            self.console.append(f"a dialog: {told['type']}")
            answer = {"id": 0, "sessionId": self._session, "method": "Page.handleJavaScriptDialog"}
            os.write(self._out, json.dumps({**answer, "params": {"accept": True}}).encode() + b"\0")
        elif event == "Runtime.exceptionThrown":
            details = told["exceptionDetails"]
            self.console.append(details.get("exception", {}).get("description") or details["text"])
        elif event == "Runtime.consoleAPICalled" and told["type"] in ("error", "warning", "assert"):
            self.console.append(str(told["args"]))
        elif event == "Log.entryAdded" and told["entry"]["level"] in ("error", "warning"):
            entry = told["entry"]
            if entry.get("networkRequestId") not in self._late_requests:
                self.console.append(f"{entry['text']} {entry.get('url', '')}")
