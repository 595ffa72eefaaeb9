"""flow: moves tuples from an emit to the inbox of the next task, in this worker or another.

`emitters` check and route a row. `targets` deliver it, or hold its sender back. `combining` makes one partial result of
the rows of a key, for the bolts of `rainband.aggregates`; `tally` is its fast path. `outbox` collects and packs tuples
for another worker, `outbound` makes messages of them, and `inbound` decodes them there. `run_queue` decides which task
runs next. `direct_emit` is the way from the steps of a stream to their emitter, and `hand_over` that from a bolt to a
sink in its worker.

Back-pressure is credit. Each receiving task gives each sending worker credit for a number of tuples. The credit is
absolute, so a lost or repeated message does no harm. A task gives it back when it takes over its inbox: once per batch,
not per tuple. When a target has no credit left, the *gate* of every component that sends to it closes, and those
components are not called. Edges on a cycle need no credit. So an acyclic topology cannot deadlock, wherever its tasks
run and even with a credit of one; a property test checks this. Tasks whose gate is closed wait in a queue and keep
their place in it, so none of them starves.

Large rows also count in bytes. The sender estimates their sizes and learns from the credit which of them were taken, so
both sides need not agree on a size. While all rows are small, only a sample is weighed.

Between workers, consecutive tuples of one root share one edge. Edge ids are not sent: both sides draw them from the
same random generator, whose state is sent. An idle worker sends at once. A busy one lets a small frame wait for more:
for four passes, or four per peer within 25 ms. Reports of loads and backlogs travel with a waiting frame. A good frame
has 1,024 tuples, or a quarter of what may be under way between two workers; a larger one would keep the other side
waiting. Wide rows fill it sooner, because the receiver must execute them while the processor's cache still has them.

The cost of many peers is mostly cache misses and small frames. So tuples wait as bytes: a pass decodes frames only
until it has 512 tuples, and the spouts skip passes, for 10 ms at most, until the worker has caught up. A spout at its
pending limit waits until a quarter of it is free. Otherwise the acks of one frame would become a small frame to each
peer, and their acks smaller ones. A spout whose shuffle keeps rows in its worker waits up to 25 ms for room there.
Otherwise two workers would fill each other's inboxes, and nearly all rows would cross.

For a bolt with a `Combiner`, the sender pre-aggregates by key, and sends one *partial result* per key. It flushes them
before each barrier, so it has no state to save. The receiver adds counts and sums to its state without calling the bolt
(`worker/bolts/stateful/merging.py`).
"""
