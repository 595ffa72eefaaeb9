"""graph: what the methods of streams record. Nothing here runs.

Each call adds one of the `steps`, with its `traits`. `stages` groups the steps that share a bolt.
"""
