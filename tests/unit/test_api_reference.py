"""The API reference describes every name, parameter and field that it shows.

This reads the generated pages; test_docs.py checks that they are up to date. To fix a failure, edit the docstring and
run `make docs`.
"""

import builtins
import collections.abc
import re
import typing
from pathlib import Path

import pytest

PAGES = sorted((Path(__file__).resolve().parents[2] / "docs" / "reference" / "api").glob("*.md"))
EXAMPLE = re.compile(r"```pycon\n.*?```", re.DOTALL)
SIGNATURE = re.compile(r"```python3\n([\w.]+)(.*?)```", re.DOTALL)
PARAMETER = re.compile(r"[(,]\s*\**(\w+): ")
UNDESCRIBED_FIELD = re.compile(r"^- `(\w+)[^`]*`$", re.MULTILINE)
GENERATED_PARAGRAPH = ("- `", "Subclass of ", "From [", "Types: ")
REMARK = re.compile(r"(It|They|Its|Their|Otherwise|Without|Not|Raises)\b")
DESCRIBED_ONCE = {"tup", "tups", "context", "message", "fix"}  # in the introduction, or by RainbandError
PYTHONS_TYPES = {*dir(builtins), *dir(typing), *dir(collections.abc), "Path", "PathLike", "Pattern"}


def names_in_code(text):
    return {name for code in re.findall(r"`([^`]+)`", text) for name in re.findall(r"\w+", code)}


def find_gaps(page):
    """Yield a message for each part of the page that lacks a description."""
    for entry in EXAMPLE.sub("", page).split("\n## ")[1:]:
        title, _, body = entry.partition("\n")
        yield from (f"{title}.{field} has no description" for field in UNDESCRIBED_FIELD.findall(body))
        introduction, *parts = SIGNATURE.split(body)
        sections = list(zip(parts[::3], parts[1::3], parts[2::3], strict=True))
        if not sections or sections[0][0] != title:  # a class whose constructor is not shown
            sections.insert(0, (title, "", introduction))
        # A class may describe a parameter once for all its methods.
        shared = names_in_code(sections[0][2].split("\n- `")[0])
        for name, signature, text in sections:
            if not text.strip() or text.strip().startswith(GENERATED_PARAGRAPH):
                yield f"{name} has no description"
            elif REMARK.match(text.strip()):
                yield f"{name} starts with a remark instead of saying what it is or does"
            described = names_in_code(text) | shared | DESCRIBED_ONCE
            for parameter in PARAMETER.findall(signature):
                is_typed_options = f"**{parameter}: Unpack[" in signature  # its TypedDict has an entry of its own
                if parameter not in described and not is_typed_options:
                    yield f"{name} does not mention `{parameter}`"


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_every_name_parameter_and_field_is_described(page):
    assert list(find_gaps(page.read_text())) == []


def test_every_type_has_an_entry():
    text = "".join(page.read_text() for page in PAGES)
    code = [signature for _, signature in SIGNATURE.findall(text)] + re.findall(r"(?m)^- `\w+: ([^`=]*)", text)
    types = set(re.findall(r"\b[A-Z]\w+", re.sub(r"'[^']*'", "", " ".join(code))))  # single letters are variables
    assert types - PYTHONS_TYPES - set(re.findall(r"(?m)^## (\w+)", text)) == set()


def test_options_list_those_that_they_inherit():
    streams = next(page for page in PAGES if page.stem == "streams").read_text()
    entry = streams.partition("\n## KeyedOptions\n")[2].partition("\n## ")[0]
    assert {"keep_mb", "max_in_flight", "name", "max_retries", "cpu"} <= set(PARAMETER.findall(entry))


def test_each_kind_of_gap_is_found():
    page = (
        "\n## Pump\n\n```python3\nPump(rate: int, *, head_m: float = 1.0)\n```\n\nMoves `rate` liters per second.\n\n"
        "- `is_on: bool`\n- `model: str`: The name on its label.\n\n"
        "```python3\nPump.start() -> None\n```\n\n"
        "```python3\nPump.stop() -> None\n```\n\nIt may take a minute.\n"
        "\n## Valve\n\nSubclass of [Pump](pumps.md#pump).\n"
    )
    assert list(find_gaps(page)) == [
        "Pump.is_on has no description",
        "Pump does not mention `head_m`",
        "Pump.start has no description",
        "Pump.stop starts with a remark instead of saying what it is or does",
        "Valve has no description",
    ]
