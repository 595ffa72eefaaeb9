"""A message that is a JSON array is dead-lettered, with advice that works."""

import json

from rainband.formats import Fields, Json, Lines
from rainband.formats.decoding import Decoder

MESSAGE = b'[\n  {"item": "tea"},\n  {"item": "jam"}\n]'


def test_the_advised_format_keeps_the_whole_array():
    (error,) = Decoder(Fields(["item"]), Json()).decode([MESSAGE])
    assert 'format=Lines() and outputs=["text"]' in str(error)
    ((text,),) = Decoder(Fields(["text"]), Lines()).decode([MESSAGE])
    assert json.loads(text) == [{"item": "tea"}, {"item": "jam"}]
