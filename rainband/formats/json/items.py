"""Cuts JSON messages into their items, for `Json(each=)`. Values stay bytes, so no digit is lost. Pure."""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import reduce
from types import MappingProxyType
from typing import Any

import msgspec
from msgspec.json import encode

from rainband import UsageError

KEY = r'\.(?:"([^"]+)"|([^."\[\]*]+))'
KEPT_BYTES = 1000  # of a value that `envelope` does not name, in the dead letter of an item
# Only Python's parser accepts these and lone surrogates. They are hidden from msgspec, so they spoil no other item.
MASKS = {b"NaN": b"9e81726351", b"Infinity": b"9e81726352", b"\\ud": b"\\t9e81726353", b"\\uD": b"\\t9e81726354"}
parse = msgspec.json.Decoder(dict[str, msgspec.Raw] | list[msgspec.Raw] | None).decode


class Run(msgspec.Struct, gc=False):
    """Consecutive items of one array. Without a `number`, its only value is an error or a tombstone instead."""

    message: int  # the index of its message
    values: list[Any]
    number: int = 0  # of the first item in its message, from 1
    levels: Sequence[Any] = ()  # the objects on the path to the array
    ending: bytes = b""  # the envelope's fields, as the end of an object
    added: Collection[str] = ()  # their names
    document: Any = None  # what the error is about, if that is only a part of the message

    def cut(self, start: int, stop: int) -> Run:
        return msgspec.structs.replace(self, values=self.values[start:stop], number=self.number and self.number + start)

    def make_records(self) -> list[Any]:
        """Return the items with the envelope's fields. Of two equal keys, the last one counts."""
        if not (ending := self.ending):
            return list(map(bytes, self.values)) if self.number else self.values
        tail = b"," + ending
        brace, colon = b"}:"
        items = map(bytes, self.values)
        return [item[:-1] + (tail if colon in item else ending) if item[-1] == brace else item for item in items]


class ItemSplitter:
    """The parsed `each` and `envelope`."""

    literal_keys: Mapping[str, str] = MappingProxyType({})
    """The text of listed paths, by their names. If a message has that text as one key, the key is read instead."""

    def __init__(self, path: str, envelope: Sequence[str] | Mapping[str, str]) -> None:
        self.keys = parse_path(path)
        self.path = format_path(self.keys)
        fix = "Paths start at the top of the message, as in each='data.events', envelope=['data.device']"
        if not isinstance(envelope, list | tuple | Mapping) or not all(isinstance(name, str) for name in envelope):
            raise UsageError(f"Json: envelope is {envelope!r:.80}, but must be a list of paths", fix)
        if isinstance(envelope, Mapping):
            self.envelope = {name: parse_path(path) for name, path in envelope.items()}
        else:
            self._name_entries(envelope)
        for keys in self.envelope.values():
            if self._overlaps(keys):
                problem = f"Json: the envelope path {format_path(keys)!r} overlaps with each={self.path!r}"
                raise UsageError(problem, fix)

    def _overlaps(self, keys: list[str]) -> bool:
        """Whether a path leads to the array, into it, or to an object around it."""
        return keys[: len(self.keys)] == self.keys[: len(keys)]

    def _name_entries(self, entries: Sequence[str]) -> None:
        """Name each entry after its last key. Entries that end in the same key keep their whole text."""
        paths = {entry: self._parse_entry(entry) for entry in entries}
        endings = Counter([keys[-1] for keys in paths.values()])
        names = {entry: keys[-1] if endings[keys[-1]] == 1 else entry for entry, keys in paths.items()}
        self.envelope = {names[entry]: keys for entry, keys in paths.items()}
        self.literal_keys = {names[entry]: entry for entry, keys in paths.items() if keys != [entry]}

    def _parse_entry(self, entry: str) -> list[str]:
        """Return the keys of a listed entry. One that is no usable path, such as "tags[]", can only be a single key."""
        try:
            keys = parse_path(entry)
        except UsageError:
            return [entry]
        return [entry] if self._overlaps(keys) else keys

    def find_unmatched(self, run: Run) -> set[str]:
        """Return the envelope's paths that match nothing in the message of a `run`."""
        names = self.envelope.keys() - set(run.added)
        return {format_path(self.envelope[name]) for name in names if self.literal_keys.get(name) not in run.added}

    def find_overwriting(self, run: Run) -> dict[str, str]:
        """Return the listed paths whose last key the first item of a `run` has too, by that key."""
        added = self.literal_keys.keys() & run.added
        with suppress(ValueError, RecursionError, msgspec.MsgspecError):  # the item becomes a dead letter
            return {name: self.literal_keys[name] for name in sorted(added) if _get_member(run.values[0], name)}
        return {}

    def split(self, messages: Iterable[Any]) -> list[Run]:
        """Return the items of all messages. Other values, such as errors and tombstones, are passed through."""
        runs = []
        for index, message in enumerate(messages):
            if isinstance(message, str):  # the dead letter of a file
                message = message.encode()
            if not isinstance(message, bytes):
                runs.append(Run(index, [message]))
            elif data := message.removeprefix(BOM_UTF8).strip():
                runs += self._split_document(index, data, number=1, is_part=False)
        return runs

    def wrap_item(self, run: Run, at: int) -> bytes:
        """Return a message with only one item, for its dead letter. So every letter is replayed as a message."""
        if not run.number:
            return b"[%b]" % run.document
        named = {key for keys in self.envelope.values() for key in keys}.union(self.literal_keys.values())
        value: Any = [msgspec.Raw(run.values[at])]
        for key, level in reversed(list(zip(self.keys, run.levels, strict=True))):
            value = {name: raw for name, raw in level.items() if len(raw) <= KEPT_BYTES or name in named} | {key: value}
        return encode(value)

    def _split_document(self, index: int, document: Any, number: int, is_part: bool) -> list[Run]:
        try:
            raw, value = document, _parse_level(document)
            if type(value) is list and self.keys and not is_part:
                runs = []
                for part in value:
                    for run in self._split_document(index, part, number, is_part=True):
                        runs.append(run)
                        number += len(run.values)
                return runs
            levels = []
            for key in self.keys if value is not None else ():
                if type(value) is not dict or key not in value:
                    others = f", only {list(value)!r:.300}" if type(value) is dict else ""
                    raise ValueError(f"it has no key {key!r}{others}")
                levels.append(value)
                raw = value[key]
                value = _parse_level(raw)
            if not (items := [raw] if type(value) is dict else value):
                return []
            added = self._read_envelope(levels[0]) if self.envelope else {}
            return [Run(index, items, number, levels, encode(added)[1:] if added else b"", added.keys())]
        except (ValueError, RecursionError, msgspec.MsgspecError) as error:
            problem = ValueError(f"the items of {self.path!r} cannot be read: {error}")
            return [Run(index, [problem], document=document if is_part else None)]

    def _read_envelope(self, top_level: Mapping[str, Any]) -> dict[str, Any]:
        """Return the fields to add to each item of a message."""
        fields = {}
        for name, keys in self.envelope.items():
            literal_key = self.literal_keys.get(name)
            if literal_key is not None and literal_key in top_level:
                fields[literal_key] = top_level[literal_key]
            elif value := reduce(_get_member, keys[1:], top_level.get(keys[0])):
                fields[name] = value
        return fields


class SplittingFormat:
    """A format whose messages may hold several items."""

    _item_splitter: ItemSplitter | None = None


def splitter_of(format: object) -> ItemSplitter | None:
    return format._item_splitter if isinstance(format, SplittingFormat) else None


def parse_path(path: object) -> list[str]:
    """Return the keys of `a.b`, `$.a."b.c"` or `$`, which are JSON paths in SQL too. Raises UsageError."""
    rest = re.sub(r"^\.\$(?=\.|$)", "", f".{path}")
    if not isinstance(path, str) or not re.fullmatch(f"(?:{KEY})*", rest):
        fix = "Write 'events', 'data.events', or '$' for the whole message. Indexes and wildcards are not supported"
        raise UsageError(f"Json: {path!r:.80} is not a path of keys", fix)
    return [quoted or plain for quoted, plain in re.findall(KEY, rest)]


def format_path(keys: Sequence[str]) -> str:
    return ".".join([key if key.isidentifier() else f'"{key}"' for key in keys]) or "$"


def find_arrays(record: Mapping[Any, Any], path: Sequence[str] = ()) -> Iterable[tuple[str, list[str]]]:
    """Yield the path of each array of objects in a parsed record, and the keys of its first item."""
    for key, value in record.items():
        if type(value) is dict:
            yield from find_arrays(value, [*path, str(key)])
        elif type(value) is list and value and type(value[0]) is dict:
            yield format_path([*path, str(key)]), list(map(str, value[0]))


def _get_member(raw: Any, key: str) -> Any:
    return _parse_level(raw).get(key) if raw and memoryview(raw)[0] == ord("{") else None


def _parse_level(raw: Any) -> Any:
    """Parse an object, an array or null, but leave its values as bytes."""
    try:
        return parse(raw)
    except msgspec.DecodeError:
        data = bytes(raw)
    masks = [(word, mask) for word, mask in MASKS.items() if word in data and mask not in data]

    def unmask(value: Any) -> bytes:
        return reduce(lambda text, pair: text.replace(pair[1], pair[0]), masks, bytes(value))

    level = parse(reduce(lambda text, pair: text.replace(*pair), masks, data))
    if type(level) is list:
        return list(map(unmask, level))
    return {msgspec.json.decode(unmask(encode(key))): msgspec.Raw(unmask(value)) for key, value in level.items()}
