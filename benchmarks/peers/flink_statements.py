"""What runs inside PyFlink's environment: scripts of SQL, one after the other in one JVM.

Each line of stdin is a list of statements in JSON. The last one is a query, whose last row is printed when its input
has ended. Flink takes a checkpoint per second, as rainband does, and has the mini-batches of Nexmark's own settings.
"""

# its package lives in a venv of its own
# mypy: disable-error-code="import-not-found"
from __future__ import annotations

import json
import sys
from pathlib import Path

from pyflink.table import EnvironmentSettings, TableEnvironment

SETTINGS = {
    "rest.port": "0",
    "parallelism.default": "1",
    "execution.checkpointing.interval": "1s",
    "execution.checkpointing.dir": Path("checkpoints").absolute().as_uri(),
    "table.local-time-zone": "UTC",
    "table.exec.mini-batch.enabled": "true",
    "table.exec.mini-batch.allow-latency": "2s",
    "table.exec.mini-batch.size": "50000",
}


def main() -> None:
    for line in sys.stdin:
        tables = TableEnvironment.create(EnvironmentSettings.in_streaming_mode())
        for name, value in SETTINGS.items():
            tables.get_config().set(name, value)
        *_, result = [tables.execute_sql(statement) for statement in json.loads(line)]
        *_, last = result.collect()
        print(json.dumps([int(value) for value in last]), flush=True)


if __name__ == "__main__":
    main()
