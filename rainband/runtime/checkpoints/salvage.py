"""Loads what can be loaded of a pickle. A record of state has many rows in one pickle, which one value must not spoil.

Pickle's implementation in Python has a function for each instruction. Here, those that run users' code leave a `Gap`
when they raise.
"""

from __future__ import annotations

import contextlib
import io
import pickle
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, NoReturn

from rainband.core.migrations.pickles import current_module
from rainband.state.pickles import PROTOCOL, ClassChanged, fill

OPERANDS: Final = {pickle.STACK_GLOBAL: 2, pickle.REDUCE: 2, pickle.NEWOBJ: 2, pickle.NEWOBJ_EX: 3, pickle.BUILD: 2}
HASHED: Final = {  # the places on the stack that become keys of a dict, or members of a set
    pickle.SETITEM: slice(-2, -1),
    pickle.SETITEMS: slice(0, None, 2),
    pickle.ADDITEMS: slice(None),
    pickle.FROZENSET: slice(None),
}


class Gap:
    """Stands for a value that could not be loaded. It ignores the items that the value would get."""

    def extend(self, items: object) -> None:
        pass

    append = extend

    def __setitem__(self, key: object, item: object) -> None:
        pass

    def __setstate__(self, state: object) -> NoReturn:
        raise TypeError


class Loader(pickle._Unpickler):
    renames: Mapping[str, str]

    def find_class(self, module: str, name: str) -> Any:
        try:
            return super().find_class(current_module(self.renames.get(module, module)), name)
        except ImportError, AttributeError:
            raise ClassChanged(f"{module}.{name} cannot be imported") from None


class Salvage:
    """`loads` returns a value with its gaps. `error_in` then tells which of its parts can be used."""

    def __init__(self, renames: Mapping[str, str] | None = None) -> None:
        self.renames = renames or {}
        self.spoilt: dict[int, tuple[object, Exception]] = {}  # by id, with the object, so that no other gets its id

    def loads(self, data: bytes) -> Any:
        loader, known = Loader(io.BytesIO(data)), Loader.dispatch
        tolerant = {code[0]: leaving_gaps(known[code[0]], count, self) for code, count in OPERANDS.items()}
        tolerant |= {code[0]: partial(self._add_keys, known[code[0]], places) for code, places in HASHED.items()}
        vars(loader)["dispatch"] = known | tolerant
        loader.renames = self.renames
        return loader.load()

    def _add_keys(self, instruction: Callable[[Any], None], places: slice, loader: Any) -> None:
        """Run an instruction with gaps for the keys that cannot be hashed, such as instances that lack a field."""
        for place in range(len(loader.stack))[places]:
            try:
                hash(loader.stack[place])
            except Exception as error:
                gap = Gap()
                self.spoilt[id(gap)] = gap, self.error_in(loader.stack[place]) or error
                loader.stack[place] = gap
        instruction(loader)

    def error_in(self, value: object) -> Exception | None:
        """Why a part of the value could not be loaded. None if it is whole."""
        spoilt, found = self.spoilt, []

        class Walker(pickle.Pickler):
            def persistent_id(self, part: object) -> int | None:
                if id(part) not in spoilt:
                    return None
                found.append(spoilt[id(part)][1])
                return id(part)

        with contextlib.suppress(Exception):  # a value with a gap may refuse to be pickled
            Walker(io.BytesIO(), PROTOCOL).dump(value)
        return found[0] if found else None


def leaving_gaps(instruction: Callable[[Any], None], count: int, salvage: Salvage) -> Callable[[Any], None]:
    """Wrap an instruction that replaces `count` values on the stack by one."""

    def run(loader: Any) -> None:
        below = len(loader.stack) - count
        operands = loader.stack[below:]
        try:
            instruction(loader)
        except Exception as error:
            cause, spoilt = salvage.error_in(operands) or error, [Gap()]
            loader.stack[below:] = spoilt
            # Other values may already refer to an instance that did not get its attributes.
            if operands[0] is fill:
                spoilt.append(operands[1][0])
            elif instruction is Loader.dispatch[pickle.BUILD[0]]:
                spoilt.append(operands[0])
            salvage.spoilt.update({id(value): (value, cause) for value in spoilt})

    return run
