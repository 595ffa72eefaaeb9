"""Pickles a script's `msgspec.Struct` by value. cloudpickle fills an empty class, which would stay without fields."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

import msgspec

from rainband.core.hints import read_annotations

OPTIONS = (
    "array_like", "cache_hash", "dict", "eq", "forbid_unknown_fields", "frozen", "gc", "omit_defaults", "order",
    "repr_omit_defaults", "tag", "tag_field", "weakref",
)  # fmt: skip
FieldSpec = tuple[str, dict[str, Any]]


def with_fields(kind: Any, reduced: tuple[Any, ...]) -> tuple[Any, ...]:
    """cloudpickle's `reduced` form of the class, with a metaclass that declares its fields from the start."""
    make_class, (_, *arguments), *rest = reduced
    # Not by `msgspec.structs.fields`, which fails for annotations that name a local class.
    defaults = dict(zip(reversed(kind.__struct_fields__), reversed(kind.__struct_defaults__), strict=False))
    own = {*kind.__slots__, *read_annotations(kind)}
    names = zip(kind.__struct_fields__, kind.__struct_encode_fields__, strict=True)
    fields = [(name, _spec(key, defaults.get(name, msgspec.NODEFAULT))) for name, key in names if name in own]
    options = {name: getattr(kind.__struct_config__, name) for name in OPTIONS}
    options["kw_only"] = any(name not in kind.__match_args__ for name, _ in fields)
    return make_class, (partial(declared, fields, options, "__post_init__" in vars(kind)), *arguments), *rest


def _spec(key: str, default: Any) -> dict[str, Any]:
    is_factory = type(default).__module__ == "msgspec._core" and hasattr(default, "factory")
    return {"name": key, "default_factory": default.factory} if is_factory else {"name": key, "default": default}


def declared(
    fields: Sequence[FieldSpec], options: Mapping[str, Any], has_hook: bool, name: str, bases: Any, body: Any
) -> Any:
    """The real annotations and methods are set afterwards, because they may refer to the class."""
    body = {**body, **{field: msgspec.field(**spec) for field, spec in fields}}
    body["__annotations__"] = {field: Any for field, _ in fields}
    if has_hook:  # msgspec looks for it only now
        body["__post_init__"] = lambda self: type(self).__post_init__(self)
    metaclass: Any = type(msgspec.Struct)
    return metaclass(name, bases, body, **options)
