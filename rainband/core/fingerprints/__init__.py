"""Digests of users' code, which tell a later run that the code has changed.

`keys` covers key functions, `classes` the classes in state, and `constants` and `callees` the functions whose answers
are kept. They differ in what they see, as the table in tests/unit/core/test_fingerprints.py shows. All are stored, so
an existing digest must never change.
"""
