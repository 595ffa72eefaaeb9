"""failures: decides whether a failed call is retried, waits, or becomes a dead letter. It imports no task.

A call that a service refuses has not failed: the task pauses, and repeats it (`throttle.py`). Each task takes an equal
share of a `rate=`, or finds its own by the refusals (`pace.py`), so that workers need not agree on anything.
"""
