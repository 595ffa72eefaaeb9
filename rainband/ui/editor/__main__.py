"""The process of previews. For each line with an order, it writes lines about the steps, and then an empty one."""

from __future__ import annotations

import importlib
import os
import sys
import threading
from contextlib import suppress
from pathlib import Path
from queue import SimpleQueue

import msgspec

from rainband.packaging import imports
from rainband.records.as_json import to_json
from rainband.topology.secrets import Secrets
from rainband.ui.editor.previews.previewer import Previewer
from rainband.ui.editor.records import PreviewOrder

WARM_UP = "CREATE VIEW warm AS SELECT n, count(*) FROM (VALUES (1)) AS t(n) GROUP BY n"


class UserModules:
    """The modules that flows have imported from their folder."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.stamps: dict[str, object] = {}

    def _now(self) -> dict[str, object]:
        tops = {path.stem for path in self.folder.iterdir()}
        stamps: dict[str, object] = {}
        for name, module in list(sys.modules.items()):
            file = getattr(module, "__file__", None) if name.partition(".")[0] in tops - {"rainband"} else None
            if file and Path(file).is_relative_to(self.folder) and "site-packages" not in file:
                stamps[name] = None
                with suppress(OSError):
                    stamps[name] = Path(file).read_bytes()
        return stamps

    def remember(self) -> None:
        self.stamps = {**self._now(), **self.stamps}

    def forget_if_changed(self) -> bool:
        """Whether any has changed. Then all are imported anew, because they may import each other."""
        importlib.invalidate_caches()
        if (now := self._now()) == self.stamps:
            return False
        for name in now:
            del sys.modules[name]
        self.stamps = {}
        return True


def main() -> None:
    """Serve until standard input ends. That also ends a function that never returns, if the server was killed."""
    orders, answers = os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(1), "w", encoding="utf-8")
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(2, 1)  # what user code prints
    lines = SimpleQueue[bytes]()

    def listen() -> None:
        for line in orders:
            lines.put(line)
        os._exit(0)

    threading.Thread(target=listen, daemon=True).start()
    previewer, modules = Previewer(Secrets.here(sys.argv.pop(1) or None)), UserModules(Path.cwd())
    list(previewer.steps(PreviewOrder(WARM_UP)))
    imports.add_to_path(str(modules.folder))
    while True:
        print(file=answers, flush=True)
        order = msgspec.json.decode(lines.get(), type=PreviewOrder)
        if modules.forget_if_changed():
            order = msgspec.structs.replace(order, keep_samples=False)
        for progress in previewer.steps(order):
            print(to_json(progress), file=answers, flush=True)
        modules.remember()


if __name__ == "__main__":
    main()
