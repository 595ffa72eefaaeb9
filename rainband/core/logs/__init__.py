"""logs: what log lines look like, and how they reach the output of a daemon.

A collector reads that output through a pipe, and may stop reading at any time. So only one thread of a daemon writes to
it. Workers never do: they write to their files, from which their supervisor copies.
"""
