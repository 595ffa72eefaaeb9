"""What the advice on a topology needs to know about its components."""

from rainband.nimbus.reporting.plan_traits import terms_of
from rainband.streams import StreamBuilder


def test_the_bolts_of_a_stream_get_advice_for_steps():
    builder = StreamBuilder("job")
    builder.source([{"a:b": 1}]).key_by("a:b").count().print()
    terms = terms_of(builder.create_topology().plan)
    assert [terms.of(name).is_step for name in ("key_by", "count", "print")] == [True, True, False]
