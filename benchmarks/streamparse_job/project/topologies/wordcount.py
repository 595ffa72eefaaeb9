"""Lines into words, and words counted."""

from counting import Count, Lines, Split
from streamparse import Grouping, Topology


class WordCount(Topology):
    lines = Lines.spec()
    split = Split.spec(inputs=[lines])
    count = Count.spec(inputs={split: Grouping.fields("word")})
