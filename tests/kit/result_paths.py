"""Makes the results of queries reach their sinks as rows, or as tables however few rows they have."""

import math
from contextlib import contextmanager
from unittest import mock

from rainband.sql.running import outlet
from rainband.worker.bolts.sinks.table_outlet import SinkOutlet

PATHS = ("rows", "tables")


@contextmanager
def result_path(path):
    """Yield a list that gets the size of each emitted table. It works in this process, unless the cluster records."""
    sizes = []
    emit = SinkOutlet.emit

    def emit_and_count(self, table):
        sizes.append(len(table))
        emit(self, table)

    rows_min = {"rows": math.inf, "tables": 1, "default": outlet.ROWS_MIN}[path]
    with mock.patch.object(outlet, "ROWS_MIN", rows_min), mock.patch.object(SinkOutlet, "emit", emit_and_count):
        yield sizes
