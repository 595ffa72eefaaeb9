"""Runs a flow on samples, in a process of its own, and explains its mistakes."""
