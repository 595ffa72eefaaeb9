"""A file's spelling and a JSON number's digits reach a model, whatever its validators and its nesting."""

from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated

import pytest
from pydantic import AliasPath, BaseModel, BeforeValidator, Field, WrapValidator, create_model

from rainband.formats import Csv, Decoder, Fields, Json

COMMAS = Csv(delimiter=";", decimal=",")
DIGITS = "1.123456789012345678"


def strip(text):
    return text.strip()


def or_none(value, handler):
    try:
        return handler(value)
    except Exception:
        return None


@pytest.mark.parametrize(
    "kind",
    [
        Annotated[float, BeforeValidator(strip)],
        Annotated[Decimal, BeforeValidator(strip), Field(gt=0)],
        Annotated[float | None, WrapValidator(or_none)],
        Annotated[float, WrapValidator(or_none)] | None,
    ],
)
def test_a_validator_leaves_the_spelling_to_the_source(kind):
    fields = Fields(of=create_model("Fuel", price=(kind, ...)))
    assert Decoder(fields, COMMAS).decode([b"1.250", b"2,5"]) == [(1250,), (2.5,)]
    ambiguous, plain = Decoder(fields, Csv(delimiter=";")).decode([b"1.250", b"2"])
    assert isinstance(ambiguous, ValueError)
    assert plain == (2,)


def test_a_model_with_its_own_constructor_gets_one_notice(caplog):
    class Fuel(BaseModel):
        price: Annotated[float, BeforeValidator(strip)]

        def __init__(self, **values):
            super().__init__(**values)

    decoder = Decoder(Fields(of=Fuel), COMMAS)
    for _ in range(2):
        decoder.decode([b"1.250"])
    assert caplog.text.count("'price' without this source's spelling") == 1


class Part(BaseModel):
    price: Decimal | None = None
    notes: dict = {}
    parts: list["Part"] = []
    pairs: dict[str, tuple[float, Decimal]] = {}
    tax: Decimal | None = Field(None, validation_alias=AliasPath("taxes", 0))


@dataclass
class Order:
    main_part: Part


@pytest.mark.parametrize("other", ["1", "NaN"])
def test_nested_decimals_are_exact_and_other_numbers_stay_floats(other):
    part = '{"parts": [{"price": N, "notes": {"price": N}, "pairs": {"a": [N, N]}, "taxes": [N]}]}'.replace("N", DIGITS)
    exact, rounded = Decimal(DIGITS), float(DIGITS)
    expected = Part(parts=[Part(price=exact, notes={"price": rounded}, pairs={"a": (rounded, exact)}, taxes=[exact])])
    decoder = Decoder(Fields(of=Order), Json())
    for key in "mainPart", "main_part":
        assert decoder.decode([f'{{"{key}": {part}, "other": {other}}}'.encode()] * 2) == [(expected,)] * 2
    assert decoder.mappings([{"main_part": part}]) == [(expected,)]
