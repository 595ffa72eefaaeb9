"""Reads Amazon Kinesis. `spout.py` lists the shards, `reader.py` reads one, and `aggregates.py` unpacks records.

A partition is named after the moment at which its stream was created, and its shard. So the shards of a stream that was
made anew are new partitions. A shard that is gone before its end stays listed until its reader has reported the gap.

Sequence numbers have holes, so they do not show that records have expired. A position therefore also has the time up to
which its shard was read, and that is compared with the stream's retention period.
"""
