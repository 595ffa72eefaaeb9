"""watermarks: computes how far event time has come in each spout and bolt.

`progress` has the rules for one spout and for one bolt, `exchange` the messages between workers, and `relay` their
route among many workers. All are told the time. worker/task_watermarks.py feeds them in each pass, and gives the
results to the tasks. `hold_limit` decides when a slow row stops holding them back, `activity` when a source is idle,
and `arrival` when a join's table has arrived.

Workers tell each other how far their spouts have come in event time. The watermark of a bolt is the lowest time of
everything *above* it, which means upstream. While spouts are idle, only a *provisional* watermark advances. A task that
has something to fire before that time asks all workers to advance its watermark, and those above it, that far. So no
watermark ever goes back, which would race with a timer that fires in another worker.

Spouts without event times are never idle in that sense: they answer such a request with the time of their wall clock
(worker/wall_clock.py).

The output watermark of a task is the lower of its input watermark and its *holds*. Each call that begins under a hold
gets a tree of its own at that time, so a release takes effect only after the call's emits. Event time does not pass
through a side input, which has its own watermark. Tuples that wait for one give up their trees, because they would use
up the credit that the side input needs; the task's watermark stands still instead.
"""
