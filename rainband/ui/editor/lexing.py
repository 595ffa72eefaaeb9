"""SQL as tokens that remember the bytes between them, so that an edit can leave those alone. Pure.

The tokenizer of the planner stops at the first mistake, and a text that somebody is typing is full of them.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from difflib import SequenceMatcher
from functools import cache
from itertools import pairwise
from typing import NamedTuple

from rainband.errors import UsageError

TOKEN = re.compile(
    r"""(?P<space>[\s\ufeff]+)|(?P<comment>--[^\r\n]*|/\*)
    |(?P<string>[eE]'(?:[^'\\]|\\.|'')*+'|'(?:[^']|'')*+'|\$(?P<tag>[^\W\d]\w*|)\$.*?\$(?P=tag)\$)
    |(?P<quoted>"(?:[^"]|"")*+")|(?P<unclosed>(?:['"]|\$(?:[^\W\d]\w*)?\$).*)
    |(?P<parameter>\$[^\W\d]\w*)|(?P<number>\d[\d_]*(?:\.\d*)?(?:[eE][+-]?\d+)?)|(?P<word>[^\W\d][\w$]*)
    |(?P<sign>->>?|(?:(?!/\*)[<>=!|&~^@*/:%])+|.)""",
    re.VERBOSE | re.DOTALL,
)
NEWLINE = re.compile(r"\r\n|\r|\n")
COMMENT_BRACKET = re.compile(r"/\*|\*/")
DEPTH = {"(": 1, "[": 1, "{": 1, ")": -1, "]": -1, "}": -1}
CLAUSES = frozenset("from where group having qualify order limit union except intersect join select".split())
# People write these in either case, and an edit keeps their choice. In a name, another case is a change.
KEYWORDS = CLAUSES | frozenset(
    "create table view insert into with as by all on and or not is null left between over partition desc exclude "
    "interval second minute hour day watermark for primary key true false tumble hop session count sum avg min max "
    "distinct unnest row_number".split()
)


class Token(NamedTuple):
    """`gap` is the white space and the comments before it, and `start` its offset in the text."""

    kind: str
    text: str
    start: int
    gap: str

    @property
    def end(self) -> int:
        return self.start + len(self.text)

    @property
    def is_name(self) -> bool:
        return self.kind in ("word", "quoted")

    @property
    def value(self) -> str:
        """The text without its quotes."""
        mark = self.text[0]
        return self.text[1:-1].replace(mark * 2, mark) if self.kind != "unclosed" and mark in "'\"" else self.text

    @property
    def word(self) -> str:
        """What a pattern compares."""
        return self.text.lower() if self.kind == "word" else "<>" if self.text == "!=" else self.text


Tokens = Sequence[Token]


def _pieces(text: str) -> Iterator[tuple[str, int, int]]:
    at = 0
    while found := TOKEN.match(text, at):
        kind, end = str(found.lastgroup), found.end()
        if found[0] == "/*":  # these comments nest
            depth, kind, end = 0, "unclosed", len(text)
            for bracket in COMMENT_BRACKET.finditer(text, at):
                if not (depth := depth + (1 if bracket[0] == "/*" else -1)):
                    kind, end = "comment", bracket.end()
                    break
        yield kind, at, end
        at = end


def tokens_of(text: str) -> list[Token]:
    found: list[Token] = []
    for kind, start, end in _pieces(text):
        if kind not in ("space", "comment"):
            found.append(Token(kind, text[start:end], start, text[found[-1].end if found else 0 : start]))
    return found


def comments_in(text: str) -> list[str]:
    return [text[start:end] for kind, start, end in _pieces(text) if kind == "comment"]


def source_of(tokens: Tokens) -> str:
    """The text from the first token to the last."""
    return "".join([token.gap * bool(place) + token.text for place, token in enumerate(tokens)])


def outermost(tokens: Tokens) -> Iterator[tuple[int, Token]]:
    """The tokens that are in no brackets, with their indexes."""
    depth = 0
    for place, token in enumerate(tokens):
        depth += min(0, DEPTH.get(token.text, 0))
        if depth <= 0:
            yield place, token
        depth += max(0, DEPTH.get(token.text, 0))


def split(tokens: Tokens, separator: str = ",") -> list[Tokens]:
    cuts = [-1, *[place for place, token in outermost(tokens) if token.word == separator], len(tokens)]
    return [tokens[start + 1 : end] for start, end in pairwise(cuts)] if tokens else []


def is_path(tokens: Tokens) -> bool:
    """Whether this is a column, or a field of one: `author.name`."""
    is_dotted = all(token.text == "." for token in tokens[1::2]) and len(tokens) % 2 == 1
    return is_dotted and all(token.is_name for token in tokens[::2])


def match(tokens: Tokens, pattern: str) -> dict[str, Tokens] | None:
    """The tokens in each hole of a pattern such as `SELECT {items} FROM {input:name}`, or None if it does not fit.

    A hole takes balanced brackets, and no further clause. With `:name` it takes one name, with `:path` a column, and
    with `:any` also clauses.
    """
    return _matched(tokens, _parts(pattern))


@cache
def _parts(pattern: str) -> tuple[str, ...]:
    return tuple(re.findall(r"\{[\w:]+\}|\w+|[<>=]+|\S", pattern.lower()))


def _matched(tokens: Tokens, parts: Sequence[str]) -> dict[str, Tokens] | None:
    if not parts or not tokens:
        return None if parts or tokens else {}
    if not parts[0].startswith("{"):
        return _matched(tokens[1:], parts[1:]) if tokens[0].word == parts[0] else None
    name, _, kind = parts[0][1:-1].partition(":")
    depth = 0
    for end, token in enumerate(tokens[:1] if kind == "name" else tokens, 1):
        is_clause = token.word in CLAUSES and not (end > 1 and tokens[end - 2].word in ("distinct", "."))
        if (depth := depth + DEPTH.get(token.text, 0)) < 0 or (is_clause and not depth and kind != "any"):
            break
        fits = not depth and (kind not in ("name", "path") or is_path(tokens[:end]))
        if fits and (rest := _matched(tokens[end:], parts[1:])) is not None:
            return {name: tokens[:end], **rest}
    return None


def _spelling(token: Token) -> str:
    return (
        token.word if token.word in KEYWORDS or token.kind == "sign" else token.value if token.is_name else token.text
    )


def say_the_same(one: Tokens, other: Tokens) -> bool:
    """Whether they differ only in spacing, comments, case and the quotes of names."""
    first, second = [[token.value.lower() if token.is_name else token.word for token in each] for each in (one, other)]
    return first == second


def fragment(text: str, what: str) -> str:
    """SQL that somebody has typed into a form. Raises UsageError if it would run on into what follows it."""
    tokens, depth = tokens_of(text), 0
    for token in tokens:
        if token.kind == "unclosed":
            raise UsageError(f"{what} has a quote or a comment that is never closed", "Close it")
        if token.text == ";":
            raise UsageError(f"{what} has a semicolon", "Leave it out: a step is one statement")
        if (depth := depth + DEPTH.get(token.text, 0)) < 0:
            break
    if depth:
        raise UsageError(f"the brackets in {what} do not match", "Add the missing one")
    return text.strip() + "\n" * any(
        comment.startswith("--") for comment in comments_in(text[tokens[-1].end :] if tokens else text)
    )


def patched(old: Tokens, wanted: str, newline: str) -> str:
    """Text that says what `wanted` does. Its unchanged tokens keep their bytes, and all comments among `old` stay."""
    new = tokens_of(NEWLINE.sub(newline, wanted))
    known = {_flat(comment) for token in old[1:] for comment in comments_in(token.gap)}
    parts: list[str] = []
    orphans = ""  # gaps with comments, whose tokens are gone
    matcher = SequenceMatcher(None, list(map(_spelling, old)), list(map(_spelling, new)), autojunk=False)
    for action, start, end, new_start, new_end in matcher.get_opcodes():
        gaps = [token.gap * bool(place) for place, token in enumerate(old[start:end], start)]
        if new_start < new_end:
            gap, before = new[new_start].gap * bool(new_start), gaps.pop(0) if gaps else ""
            # Between tokens of the same kinds as before, the spacing from before is safe.
            is_alike = _kinds_around(old, start) == _kinds_around(new, new_start) and start < end
            is_layout = is_alike or before.strip() or (gap and newline in before)
            gap = before if is_layout else _without(gap, known)
            parts += [orphans, "" if orphans[-1:].isspace() and not gap.strip() else gap]
            orphans = ""
        if action == "equal":
            parts.append(source_of(old[start:end]))
            continue
        parts.append(source_of([token._replace(gap=_without(token.gap, known)) for token in new[new_start:new_end]]))
        orphans += "".join([gap for gap in gaps if gap.strip()])
    return "".join([*parts, orphans])


def _kinds_around(tokens: Tokens, at: int) -> list[str]:
    return [token.text if token.kind == "sign" else token.kind for token in tokens[max(0, at - 1) : at + 1]]


def _flat(comment: str) -> str:
    return " ".join(comment.split())


def _without(gap: str, known: set[str]) -> str:
    """A form shows an expression with the comments in it, which must not come back twice."""
    return " " if gap.strip() and all(_flat(comment) in known for comment in comments_in(gap)) else gap
