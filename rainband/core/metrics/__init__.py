"""The instruments that tasks count with, and their sums for people. Pure."""
