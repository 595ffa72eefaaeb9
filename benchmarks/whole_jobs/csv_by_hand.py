"""`python csv_by_hand.py ENGINE FOLDER`: copies CSV into Parquet with a loop or DuckDB, and prints its CPU time."""

import csv
import gc
import sys
import time
from itertools import islice
from pathlib import Path

import duckdb
import msgspec
import pyarrow as pa
from pyarrow import parquet

ENGINE, FOLDER = sys.argv[1:]
BATCH_ROWS = 10_000
COLUMNS = {
    "number": "BIGINT",
    "customer": "TEXT",
    "item": "TEXT",
    "cents": "BIGINT",
    "weight": "DOUBLE",
    "paid": "BOOLEAN",
}
Row = tuple[int, str, str, int, float, bool]
TYPES = pa.int64(), pa.string(), pa.string(), pa.int64(), pa.float64(), pa.bool_()
SCHEMA = pa.schema(zip(COLUMNS, TYPES, strict=True))


def copy_in_loop() -> None:
    with parquet.ParquetWriter("orders.parquet", SCHEMA, compression="zstd") as writer:
        for path in Path(FOLDER).iterdir():
            with path.open(newline="") as file:
                lines = islice(csv.reader(file), 1, None)
                while batch := list(islice(lines, BATCH_ROWS)):
                    rows = msgspec.convert(batch, list[Row], strict=False)
                    writer.write_table(pa.table(list(zip(*rows, strict=True)), schema=SCHEMA))


def copy_in_duckdb() -> None:
    database = duckdb.connect(config={"threads": 1})
    database.execute("SET enable_progress_bar = false")
    rows = database.read_csv(f"{FOLDER}/*.csv", columns=COLUMNS, header=True, auto_detect=False)
    rows.write_parquet("orders.parquet", compression="zstd")


copy = {"loop": copy_in_loop, "duckdb": copy_in_duckdb}[ENGINE]
gc.disable()  # the rows have no cycles, and collections would take much of the loop's time
began = time.process_time()
copy()
print(time.process_time() - began)
