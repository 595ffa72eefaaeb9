"""`python on_pathway.py JOB FOLDER`: the job as a stream, with a commit and a snapshot each second. It never ends."""

import sys
import time

import pathway as pw

JOB, FOLDER = sys.argv[1:]
EVERY_MS = 1000


class Order(pw.Schema):
    user: str
    page: str
    cents: int
    ms: int


def read(**how):
    return pw.io.fs.read(FOLDER, mode="streaming", autocommit_duration_ms=EVERY_MS, name="given", **how)


def words():
    split = read(format="plaintext").select(key=pw.apply_with_type(str.split, list[str], pw.this.data))
    return split.flatten(pw.this.key).groupby(pw.this.key).reduce(pw.this.key, value=pw.reducers.count())


def sums():
    by_user = read(format="json", schema=Order).groupby(pw.this.user)
    return by_user.reduce(key=pw.this.user, value=pw.reducers.sum(pw.this.cents))


def windows():
    once = pw.temporal.exactly_once_behavior(shift=5000)
    minutes = read(format="json", schema=Order).windowby(
        pw.this.ms, window=pw.temporal.tumbling(60_000), instance=pw.this.user, behavior=once
    )
    start = pw.this._pw_window_start // 1000
    return minutes.reduce(key=pw.this._pw_instance, start=start, value=pw.reducers.sum(pw.this.cents))


# Without a licence key and a monitoring server, it sends no telemetry.
pw.set_license_key(None)
pw.set_monitoring_config(server_endpoint=None)
totals = {"words": words, "sum": sums, "window": windows}[JOB]()
key = [totals.key, totals.start] if JOB == "window" else [totals.key]
pw.io.sqlite.write(totals, "totals.db", "totals", init_mode="replace", output_table_type="snapshot", primary_key=key)
snapshots = pw.persistence.Config(pw.persistence.Backend.filesystem("state"), snapshot_interval_ms=EVERY_MS)
print(time.process_time(), flush=True)
pw.run(monitoring_level=pw.MonitoringLevel.NONE, persistence_config=snapshots)
