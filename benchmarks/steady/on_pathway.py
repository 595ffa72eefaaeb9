"""The job on Pathway, with a commit every 10 ms and a snapshot each second. Its free version is at least once."""

import sys

import pathway as pw


class Order(pw.Schema):
    customer: str
    cents: int


servers, source, results = sys.argv[1:]
# Without a licence key and a monitoring server, it sends no telemetry.
pw.set_license_key(None)
pw.set_monitoring_config(server_endpoint=None)
reading = {"bootstrap.servers": servers, "group.id": results, "auto.offset.reset": "earliest"}
orders = pw.io.kafka.read(reading, source, schema=Order, format="json", autocommit_duration_ms=10, name="orders")
totals = orders.groupby(pw.this.customer).reduce(pw.this.customer, cents=pw.reducers.sum(pw.this.cents))
pw.io.kafka.write(totals, {"bootstrap.servers": servers}, results, format="json")
snapshots = pw.persistence.Config(pw.persistence.Backend.filesystem("state"), snapshot_interval_ms=1000)
pw.run(monitoring_level=pw.MonitoringLevel.NONE, persistence_config=snapshots)
