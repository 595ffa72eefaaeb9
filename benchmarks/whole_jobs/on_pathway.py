"""`python on_pathway.py FILE`: the job `orders` in static mode, without persistence. Prints its CPU seconds."""

import sys
import time

import pathway as pw

# Pathway has no column types for decimals and UUIDs.
ORDER = pw.schema_from_types(number=int, customer=str, item=str, reference=str, amount=str, made=str)

# Without a licence key and a monitoring server, it sends no telemetry.
pw.set_license_key(None)
pw.set_monitoring_config(server_endpoint=None)
rows = pw.io.jsonlines.read(sys.argv[1], schema=ORDER, mode="static")
rows = rows.filter(pw.this.number % 50 != 0).with_columns(item=pw.this.item.str.upper())
pw.io.sqlite.write(rows, "orders.db", "orders", init_mode="replace")
began = time.process_time()
pw.run(monitoring_level=pw.MonitoringLevel.NONE)
print(time.process_time() - began)
