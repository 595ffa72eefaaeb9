"""bolts: the tasks that call the user's bolts and sinks.

There is one `BoltTask`, without subclasses. `factory.py` gives it a processor, and builds the parts of both.

    BoltTask                  task.py           the turn
      InputQueue              input_queue.py    tuples taken from the inbox, and batching
      TaskStats               stats.py          counters, latency, hot keys
      RateLimiter             limiter.py        pauses for rate limits
      OpenCalls               open_calls.py     calls off the loop, if it makes any
      Recovery                recovery.py       wraps the callbacks, if the user has defined `after_failure`
      Processor               processor.py      one of the following

    Plain-, Manual- and BatchProcessor          stateless.py: in a stateless topology, spouts replay what fails
    ConcurrentProcessor       concurrent.py     async, blocking and mailbox bolts without state
    HoldingProcessor          holding.py        a ManualBolt in a stateful topology
      HeldTuples              held_tuples.py    the tuples that it has not acked, and their timeouts
      ManualCall              manual_call.py    the emits, acks and fails of the current call
    SinkProcessor             sinks.py          gathers rows, and writes them once their checkpoint is complete
    TransactionProcessor      transactional.py  all other bolts of a stateful topology
      KeySelector             keys.py           the key of a tuple
      RetryInPlace            retrying.py       failed work and dead letters, by the rules of `failures`
      Transaction             transaction.py    commits or aborts a call, sends its emits, releases its trees
      KeyedState              keyed_state.py    tables and timers
      EventTime               event_time.py     watermarks, and the work that waits for them
      TimerCalls              timer_calls.py    fires, dead-letters and replays timers
      SideInputs              side_inputs.py    optional: side inputs, and timers that are not in event time
      StatefulCalls           stateful_calls.py optional: makes the calls off the loop, in one of two ways
        ThreadCalls           thread_calls.py   blocking callbacks, one at a time
        KeyedCalls            keyed_calls.py    async callbacks, one at a time for each key

A new feature is a part, never a subclass. Parts on the path of each tuple are compiled, concrete classes, so reading
their fields is only a pointer load. `adding.py` and `merging.py` pre-aggregate without a call per row.
`late_replays.py` keeps a replay from using up a dead letter that is late. `table_outlet.py` lets a query emit a table.

A `ManualBolt` in a stateful topology may hold tuples across calls. They stay in flight until its ack, so checkpoints
save them. Its acks are part of the call's transaction.
"""
