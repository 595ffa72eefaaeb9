"""Writes the files of the Helm chart that are derived from the package, which Helm cannot read. `make docs` runs it."""

from __future__ import annotations

import json
import re
from pathlib import Path

from rainband.core.config.options import OPTIONS, Option
from rainband.core.config.sources import TRUTHS

ROOT = Path(__file__).resolve().parents[1]
FOLDER = ROOT / "deploy" / "chart" / "files"
PATTERNS = {"int": r"-?\d+", "float": r"-?\d+(\.\d+)?([eE][-+]?\d+)?", "bool": f"(?i:{'|'.join(TRUTHS)})"}


def describe(option: Option) -> dict[str, object]:
    """Return what the chart checks of one setting's value."""
    # A choice that is a URL allows every value with its scheme.
    choices = [re.sub("://.*", "://.*", re.escape(choice)) for choice in option.choices]
    pattern = "|".join(choices) or PATTERNS.get(option.kind, "(?s:.*)")
    rule: dict[str, object] = {"pattern": f"^({pattern})$", "allowed": option.allowed()}
    if option.allows_none:
        rule["optional"] = True
    if option.kind in ("int", "float"):
        rule |= {name: limit for name, limit in (("low", option.low), ("high", option.high)) if limit is not None}
    return rule


def render() -> dict[str, str]:
    """Return the text of each file, by name."""
    rules = [f"{json.dumps(option.env)}: {json.dumps(describe(option))}" for option in OPTIONS.values()]
    files = {"settings.json": "{\n" + ",\n".join(rules) + "\n}\n"}
    for name in "alerts.yml", "grafana.json":
        files[name] = (ROOT / "rainband" / "ui" / "monitoring" / name).read_text()
    return files


if __name__ == "__main__":
    for name, text in render().items():
        (FOLDER / name).write_text(text)
