"""Fixtures of the tests that run whole topologies in one process."""

from kit.background import background  # noqa: F401
