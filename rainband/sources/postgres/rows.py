"""The former location of `rainband.sources.capture.rows`, to which stored pickles may refer."""

from rainband.sources.capture.rows import WHOLE, RowMaker, values_of

__all__ = ["WHOLE", "RowMaker", "values_of"]
