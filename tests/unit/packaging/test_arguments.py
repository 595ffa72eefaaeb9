"""The words after `--` reach the right parameters, with the right types."""

from inspect import signature
from pathlib import Path

import pytest

from rainband.errors import UsageError
from rainband.packaging.arguments import bind_words
from rainband.packaging.userfile import load_topology


def typed(send: bool = False, limit: "int | None" = None, *, table_name="dev"):
    return send, limit, table_name


def unannotated(dry_run=False, limit=0):
    return dry_run, limit


def text_first(query, limit: int = 0):
    return query, limit


def variadic(limit: int, *rest):
    return limit, rest


def paths(folder: Path, out: "Path | None" = None, either: str | Path = ""):
    return folder, out, either


def call(function, line):
    bound = bind_words(signature(function), line.split(), "job.py")
    return function(*bound.args, **bound.kwargs)


@pytest.mark.parametrize(
    ("function", "line", "expected"),
    [
        (typed, "false", (False, None, "dev")),
        (typed, "True 3", (True, 3, "dev")),
        (typed, "limit=3", (False, 3, "dev")),
        (typed, "--limit -3 yes", (True, -3, "dev")),
        (typed, "--send --limit=3 --table-name a=b", (True, 3, "a=b")),
        (typed, "--send false", (False, None, "dev")),
        (unannotated, "false 3", (False, "3")),
        (unannotated, "--dry-run", (True, 0)),
        (text_first, "a=b limit=3", ("a=b", 3)),
        (text_first, "limit=3 query=data", ("data", 3)),
        (text_first, "--limit 3 data", ("data", 3)),
        (text_first, "--query data", ("data", 0)),
        (text_first, "query=limit=3", ("limit=3", 0)),
        (variadic, "limit=3 a=b --x false", (3, ("a=b", "--x", "false"))),
        (paths, "out=b a c", (Path("a"), Path("b"), "c")),
    ],
)
def test_words_are_bound(function, line, expected):
    assert call(function, line) == expected


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("flase", "Use true or false"),
        ("limt=3", "Did you mean 'limit'"),
        ("limit=3 --sned", "no parameter 'sned'"),
        ("true send=false", "given twice"),
        ("--limit", "has no value"),
        ("limit=many", "must be of type int"),
    ],
)
def test_mistakes_are_rejected(line, message):
    with pytest.raises(UsageError, match=message):
        call(typed, line)


LISTING_JOB = """
from rainband.streams import StreamBuilder

def topology(parts: list[str] = {default}):
    builder = StreamBuilder("-".join(["job", *parts]))
    builder.source([1]).print()
    return builder.create_topology()
"""


@pytest.mark.parametrize(
    ("default", "words", "name"), [('["a", "b"]', [], "job-a-b"), ('["a"]', ["c"], "job-c"), ("None", [], "job")]
)
def test_a_list_of_all_words_keeps_its_default_without_any(tmp_path, default, words, name):
    path = tmp_path / "listing_job.py"
    path.write_text(LISTING_JOB.format(default=default))
    assert load_topology(path, arguments=words).name == name


def test_a_misspelled_name_that_has_filled_a_text_is_blamed():
    with pytest.raises(UsageError, match=r"no parameter 'limt'.*Did you mean 'limit'"):
        call(text_first, "limt=3 query=data")
