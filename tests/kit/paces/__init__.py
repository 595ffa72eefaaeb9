"""Feeds the same seeded rows to a job at many paces, on the virtual clock, and compares each result with the live one.

- `catalog`: the paces, such as a backlog, a pause or an outage.
- `world`: the rows, the spouts that read them at one pace, and the sink.
- `features`, `bolts`, `models`: what is compared, its classes, and plain loops that give the right results.
- `runs`: builds and runs a job, and finds the differences that it has not reported.
"""
