"""Runs streamparse projects without streamparse.

`components.py` and `dsl.py` stand in for its classes, under the names that `modules.py` registers. A component talks to
a `Link`: that of `tasks.py` inside a worker, or that of `process.py` in a child process. `project.py` reads a project.
"""
