"""Encodes the answer to a state query key by key, and a large list or dict piece by piece. Pure.

The result decodes to the same values as if `StateShower.encoded` had been given all keys at once.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from itertools import islice
from typing import Any

import msgspec
from msgspec import Raw
from msgspec.msgpack import Ext

from rainband.messaging.codec.values import DICT
from rainband.worker.reporting.state_showing import Pair, StateShower

PIECE_ITEMS = 256  # at most. A collection with more is encoded in pieces
PIECE_BYTES = 64 << 10

split_row = msgspec.msgpack.Decoder(tuple[int, tuple[Raw], tuple[Raw]]).decode
split_json = msgspec.json.Decoder(tuple[tuple[Raw, Raw]]).decode


class TooLarge(Exception):
    """The answer has passed its size limit."""


class AnswerEncoder:
    """Collects encoded keys and states, up to `bytes_max`. `size` is about their total."""

    def __init__(self, shower: StateShower, bytes_max: int) -> None:
        self.shower = shower
        self.codec: Any = msgspec.json if shower.as_json else msgspec.msgpack
        self.bytes_max = bytes_max
        self.size = 0
        self.keys: list[Raw] = []
        self.states: list[Raw] = []

    def add(self, key: tuple[Any, ...], state: dict[str, Any]) -> Iterator[None]:
        """Add one key, and yield between the pieces of the work. Raises TooLarge, and then leaves the key out."""
        large = [name for name, value in state.items() if type(value) in (list, dict) and len(value) > PIECE_ITEMS]
        encoded_key, encoded_state = self._encode((key, state | dict.fromkeys(large) if large else state))
        if large:
            values = dict(zip(state, self._split_dict(encoded_state)[1::2], strict=True))
            for name in large:
                room = self.bytes_max - self.size - sum(map(len, values.values()))
                values[name] = yield from self._encode_collection(name, state[name], room)
            encoded_state = Raw(self.codec.encode(values))
        size = self.size + len(encoded_key) + len(encoded_state)
        if size > self.bytes_max:
            raise TooLarge
        self.size = size
        self.keys.append(encoded_key)
        self.states.append(encoded_state)
        yield

    def result(self) -> bytes:
        if self.shower.as_json:
            return msgspec.json.encode(list(zip(self.keys, self.states, strict=True)))
        return msgspec.msgpack.encode([len(self.keys), self.keys, self.states])

    def _encode(self, pair: Pair) -> tuple[Raw, Raw]:
        data = self.shower.encoded([pair])
        if self.shower.as_json:
            return split_json(data)[0]
        _, (key,), (state,) = split_row(data)
        return key, state

    def _encode_value(self, name: str, value: object) -> Raw:
        """Masks go by names, so the value is encoded under that of its state."""
        _, encoded_state = self._encode(((), {name: value}))
        encoded_value: Raw = self._split_dict(encoded_state)[1]
        return encoded_value

    def _encode_collection(self, name: str, collection: Any, room: int) -> Generator[None, None, Raw]:
        is_dict = type(collection) is dict
        items = iter(collection.items() if is_dict else collection)
        parts: list[Any] = []
        count = 1
        while piece := list(islice(items, count)):
            encoded = self._encode_value(name, dict(piece) if is_dict else piece)
            try:
                parts += self._split_dict(encoded) if is_dict else self.codec.decode(encoded, type=list[Raw])
            except msgspec.ValidationError:  # the state is masked, or has an item that makes all of it text
                return self._encode_value(name, collection)
            room -= len(encoded)
            if room < 0:
                raise TooLarge
            count = max(1, min(2 * count, PIECE_ITEMS, count * PIECE_BYTES // len(encoded)))
            yield
        if is_dict and self.shower.as_json:
            return Raw(self.codec.encode(dict(zip(parts[::2], parts[1::2], strict=True))))
        data = self.codec.encode(parts)
        return Raw(self.codec.encode(Ext(DICT, data)) if is_dict else data)

    def _split_dict(self, encoded: Raw) -> list[Any]:
        """The keys and the encoded values of a dict, alternating. Raises ValidationError for another value."""
        try:
            return [part for entry in self.codec.decode(encoded, type=dict[str, Raw]).items() for part in entry]
        except msgspec.ValidationError:
            if self.shower.as_json:
                raise
            return msgspec.msgpack.decode(msgspec.msgpack.decode(encoded, type=Ext).data, type=list[Raw])
