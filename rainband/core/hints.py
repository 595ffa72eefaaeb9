"""Reads annotations. No other module does, which the layering test checks.

Python evaluates an annotation on demand, and it may name what only type checkers import. Such an annotation is read as
text. Types come out without `type` aliases, NewTypes and type parameters, so other modules see only what they mean.
"""

from __future__ import annotations

import inspect
import sys
from annotationlib import Format, ForwardRef, call_evaluate_function, get_annotations
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from types import NoneType, SimpleNamespace
from typing import (
    Annotated,
    Any,
    Final,
    Generic,
    Literal,
    NewType,
    NotRequired,
    Protocol,
    ReadOnly,
    Required,
    TypeAliasType,
    TypeVar,
    Union,
    get_args,
    get_origin,
    get_type_hints,
)

type Bindings = Mapping[Any, Any]
"""The types that type parameters stand for."""

JSON_TYPES = (Any, None, NoneType, bool, int, float, str, list, dict, Sequence, Mapping, Union)


def read_signature(function: Callable[..., Any], *, follow_wrapped: bool = True) -> inspect.Signature:
    """Return what `inspect.signature` does, with expanded aliases, and with text for what cannot be evaluated."""

    def read(form: Format) -> inspect.Signature:
        return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=form)

    try:
        signature = read(Format.VALUE)
        annotations = _list_annotations(signature)
    except Exception:  # an annotation may raise anything
        signature = read(Format.STRING)
        annotations = _read_partly(lambda form: _list_annotations(read(form)))
    types = {name: _expand_or_describe(annotation) for name, annotation in annotations.items()}
    parameters = [parameter.replace(annotation=types[name]) for name, parameter in signature.parameters.items()]
    return signature.replace(parameters=parameters, return_annotation=types["return"])


def read_annotations(owner: Any) -> dict[str, Any]:
    """Return a function's or a class's own annotations as written, with text for those that cannot be evaluated."""
    try:
        return get_annotations(owner)
    except Exception:
        return _read_partly(lambda form: get_annotations(owner, format=form))


def describe_annotations(owner: Any) -> dict[str, str]:
    """Return a function's or a class's own annotations as text."""
    return get_annotations(owner, format=Format.STRING)


def evaluate_annotations(kind: type) -> dict[str, Any]:
    """Return a class's own annotations, with the types for those texts that can be evaluated."""
    annotations = read_annotations(kind)
    for name, annotation in annotations.items():
        with suppress(Exception):
            annotations[name] = _evaluate_in_class(annotation, kind)
    return annotations


def evaluate_type(annotation: Any, function: Any) -> Any:
    """Return the type that one annotation of a function means. Raises NameError if a name in it does not exist."""
    body = inspect.unwrap(function)
    type_parameters = {parameter.__name__: parameter for parameter in getattr(body, "__type_params__", ())}
    return expand_aliases(_evaluate(annotation, getattr(body, "__globals__", {}), type_parameters))


def read_field_types(model: Any, names: Collection[str]) -> dict[str, Any]:
    """Return the types of these fields of a class, or of a generic one such as `Box[int]`.

    Raises NameError if one of them names what does not exist. The class's other annotations may. Raises TypeError for
    an alias that contains itself, unless it has only JSON's types, because its inner levels are not converted.
    """
    bindings = _bind_bases(model)
    types = {}
    for base in class_of(model).__mro__:
        for name, annotation in read_annotations(base).items():
            if name in names and name not in types:
                declared = _evaluate_in_class(annotation, base)
                _check_recursion(declared)
                kind = expand_aliases(declared)
                # A TypedDict lists inherited fields as its own, with the type parameters of its bases.
                inherited = {} if base is not class_of(model) else _merge(bindings.values())
                types[name] = substitute(kind, {**inherited, **bindings.get(base, {})})
    return {name: types[name] for name in names if name in types}


def class_of(kind: Any) -> Any:
    """Return `Box` for `Box[int]` or for an alias of it, and a class as it is."""
    if isinstance(kind, type):
        return kind
    expanded = expand_aliases(kind)
    return get_origin(expanded) or expanded


def expand_aliases(kind: Any, outer: tuple[TypeAliasType, ...] = ()) -> Any:
    """Return a type without aliases and NewTypes. Raises NameError if one of them names what does not exist.

    An alias that is among the `outer` ones contains itself, and stands for any value there.
    """
    if isinstance(kind, type):
        return kind
    if isinstance(kind, NewType):
        return expand_aliases(kind.__supertype__, outer)
    origin = get_origin(kind)
    if origin in (Final, ReadOnly):
        return expand_aliases(get_args(kind)[0], outer)
    kind = _map_arguments(kind, lambda argument: expand_aliases(argument, outer))
    alias = origin or kind
    if not isinstance(alias, TypeAliasType):
        return kind
    if alias in outer:
        return Any
    return substitute(expand_aliases(alias.__value__, (*outer, alias)), _bind(alias.__type_params__, get_args(kind)))


def read_alias(alias: TypeAliasType) -> Any:
    """Return what an alias stands for, as text if that cannot be evaluated."""
    try:
        return alias.__value__
    except Exception:
        return call_evaluate_function(alias.evaluate_value, Format.STRING)


def substitute(kind: Any, bindings: Bindings) -> Any:
    """Return a type with other types in place of its type parameters."""
    if isinstance(kind, TypeVar):
        return bindings.get(kind, kind)
    return _map_arguments(kind, lambda argument: substitute(argument, bindings)) if bindings else kind


def remove_notes(kind: Any) -> Any:
    """Return a type without the notes of `Annotated`, `Required` and `NotRequired`, at any depth."""
    if get_origin(kind) in (Annotated, Required, NotRequired):
        return remove_notes(get_args(kind)[0])
    return _map_arguments(kind, remove_notes)


def _list_annotations(signature: inspect.Signature) -> dict[str, Any]:
    parameters = {name: parameter.annotation for name, parameter in signature.parameters.items()}
    return {**parameters, "return": signature.return_annotation}


def _read_partly(read: Callable[[Format], dict[str, Any]]) -> dict[str, Any]:
    """Return the annotations that can be evaluated, and the others as text."""
    annotations = read(Format.STRING)
    with suppress(Exception):
        annotations |= {name: kind for name, kind in read(Format.FORWARDREF).items() if not _is_unresolved(kind)}
    return annotations


def _is_unresolved(kind: Any) -> bool:
    parts = kind if isinstance(kind, list) else get_args(kind)
    return isinstance(kind, ForwardRef) or any(map(_is_unresolved, parts))


def _expand_or_describe(annotation: Any) -> Any:
    try:
        return expand_aliases(annotation)
    except Exception:
        return read_alias(annotation) if isinstance(annotation, TypeAliasType) else str(annotation)


def _evaluate(annotation: Any, module_names: dict[str, Any], local_names: Mapping[str, Any]) -> Any:
    """Evaluate one annotation alone, because the others of its owner may name what does not exist."""
    if isinstance(annotation, type):
        return annotation
    alone = SimpleNamespace(__annotations__={"it": annotation})
    return get_type_hints(alone, module_names, local_names, include_extras=True)["it"]


def _evaluate_in_class(annotation: Any, kind: type) -> Any:
    """The module's names come before the class's, because the default of `date: date = None` would hide the type."""
    if isinstance(annotation, type):
        return annotation
    module_names = getattr(sys.modules.get(kind.__module__), "__dict__", {})
    own = {name: value for name, value in {kind.__name__: kind, **vars(kind)}.items() if name not in module_names}
    type_parameters = {parameter.__name__: parameter for parameter in vars(kind).get("__type_params__", ())}
    return _evaluate(annotation, module_names, own | type_parameters)


def _check_recursion(kind: Any, outer: tuple[Any, ...] = ()) -> None:
    """`outer` has the uses of aliases within which `kind` was found."""
    alias = get_origin(kind) or kind
    for argument in () if alias is Literal else get_args(kind):
        _check_recursion(argument, outer)
    if not isinstance(alias, TypeAliasType):
        return
    first_use = next((use for use in outer if (get_origin(use) or use) is alias), None)
    if first_use is None:
        _check_recursion(alias.__value__, (*outer, kind))
    elif not _is_json(expand_aliases(first_use)):
        raise TypeError(f"the alias {alias.__name__} contains itself, so its inner values would not be converted")


def _is_json(kind: Any) -> bool:
    origin = get_origin(kind) or kind
    return origin is Literal or (origin in JSON_TYPES and all(map(_is_json, get_args(kind))))


def _bind_bases(model: Any) -> dict[type, Bindings]:
    """Return what the type parameters of a class, and of each of its bases, stand for."""
    bindings: dict[type, Bindings] = {}
    waiting = [expand_aliases(model)]
    for given in waiting:  # which grows
        kind = get_origin(given) or given
        if isinstance(kind, type) and kind not in bindings:
            own = bindings[kind] = _bind(vars(kind).get("__parameters__", ()), get_args(given))
            bases = vars(kind).get("__orig_bases__", kind.__bases__)
            bases = [base for base in bases if get_origin(base) not in (Generic, Protocol)]  # which only declare them
            waiting += [substitute(expand_aliases(base), own) for base in bases]
    return bindings


def _bind(parameters: Collection[Any], arguments: Collection[Any]) -> Bindings:
    """A parameter without an argument stands for its default, its bound, or anything."""
    variables = [parameter for parameter in parameters if isinstance(parameter, TypeVar)]
    if len(variables) < len(parameters):  # a variadic one takes any number of arguments
        arguments = ()
    given = dict(zip(variables, arguments, strict=False))
    for variable in variables:
        if variable not in given:
            assumed = variable.__default__ if variable.has_default() else variable.__bound__ or Any
            given[variable] = substitute(expand_aliases(assumed), given)
    return given


def _merge(all_bindings: Collection[Bindings]) -> Bindings:
    return {parameter: kind for bindings in all_bindings for parameter, kind in bindings.items()}


def _map_arguments(kind: Any, convert: Callable[[Any], Any]) -> Any:
    """Return a type such as `list[int]` with converted arguments, and any other as it is."""
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is Literal or not arguments:
        return kind
    types, notes = (arguments[:1], arguments[1:]) if origin is Annotated else (arguments, ())
    converted = [convert(argument) for argument in types]
    if all(new is old for new, old in zip(converted, types, strict=True)):
        return kind
    if origin is Union or notes or len(converted) > 1:
        return origin[*converted, *notes]
    return origin[converted[0]]
