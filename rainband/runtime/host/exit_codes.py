"""Exit codes that tell the supervisor how a worker ended."""

from __future__ import annotations

NEVER_RAN_CODE = 70  # the worker ended before it had taken any tuple from its peers
NEW_PROCESS_CODE = 93  # the worker has not crashed, but its next generation needs a new process
