"""`python on_loop.py JOB FILE`: the job by hand, with no checkpoints. Prints its CPU seconds."""

import sqlite3
import sys
import time
from itertools import islice

import msgspec
from order_rows import Order, OrderModel, capitalize_item, is_wanted

JOB, PATH = sys.argv[1:]
BATCH_ROWS = 10_000


def append(rows):
    with open("orders.jsonl", "ab") as file:
        file.write(msgspec.json.Encoder().encode_lines(rows))


def copy_models(lines):
    append(map(vars, map(capitalize_item, filter(is_wanted, map(OrderModel.model_validate_json, lines)))))


def copy_orders(lines):
    orders = map(capitalize_item, filter(is_wanted, map(msgspec.json.Decoder(Order).decode, lines)))
    rows = [(row.number, row.customer, row.item, str(row.reference), str(row.amount), str(row.made)) for row in orders]
    with sqlite3.connect("orders.db") as database:
        database.execute("CREATE TABLE IF NOT EXISTS orders (number, customer, item, reference, amount NUMERIC, made)")
        database.executemany("INSERT INTO orders VALUES (?, ?, ?, ?, ?, ?)", rows)
    database.close()


copy = {"orders": copy_orders, "models": copy_models}[JOB]
began = time.process_time()
with open(PATH, "rb") as source:
    while batch := list(islice(source, BATCH_ROWS)):
        copy(batch)
print(time.process_time() - began)
