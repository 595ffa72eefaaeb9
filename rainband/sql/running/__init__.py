"""The components of a query. An Arrow table travels as one tuple.

    TableSpout -> Run =bucket=> Hold -> Run [=bucket=> Hold -> Run ...] -> rows

A call of DuckDB costs milliseconds however few rows it gets, so the work is divided to make few calls. `Hold` has the
state, by bucket. `Run` has none, and makes one call for all buckets that were released together.
"""
