"""tasks: the user's spouts and bolts, and the loops that call them.

    any task     local_task, local_spout   a task with the user's instance and its runner
                 binding, state_binding    bind emit, ack, fail and state to that instance
                 run_ready, turns          which task gets a turn, and how many calls it may make
                 loads, locality           which task a shuffle prefers
                 instruments, status       what a test kit observes, and what probes read
                 return_check              refuses callbacks that return a coroutine or a generator
    spouts       spouts, source_sleep      the loop that calls a spout, and its sleep while it has no rows
                 replay, unfinished        emit the failed rows of a ReliableSpout again
                 dead_letters              the rows that such a spout gives up
                 feeding                   whole batches from a source
    bolts        bolts, retrying, transactions, stateful, side_inputs: the classes below
                 adding, merging           both ends of combining, without a call per row
                 other_timers              the name of a side input's or real timer in a dead letter

Each class of bolt task adds one thing to the class above it. Those in brackets are in `offloop`.

    TaskRunner                             an inbox, and a gate for back-pressure (flow/task_runner.py)
      BoltTask                             turns, batches, counts, and pauses for rate limits
        PlainBoltTask, ManualBoltTask      without state: one call per tuple, and spouts replay what fails
        BatchTask                          the same with `execute_batch`
        RetryingTask                       retries in place and dead letters, by the rules of `failures`
          [OffLoopBoltTask]                async and blocking calls, several at a time
          TransactionTask                  a call's emits count only if it returns, and each key keeps its order
            [SinkTask, StagingSinkTask]    gathers rows, and writes them when their checkpoint is complete
            StatefulTask                   state by key, timers and watermarks
              SideInputTask                side inputs, and timers in real time or after checkpoints
                [BlockingStatefulTask]     runs the callback on a thread, and commits it on the loop

Give a new feature an object of its own, as `failures/output_order.py` has, and only a hook in these classes.

Shuffle follows load. Credit comes too late for that: a slow task holds all pending trees long before it is full. So
workers report for how long each queue lasts, and a task that is far behind the best gets a share by its speed
(`loads.py`). They also report how fast they send, so each can serve its own tasks first and send only its surplus away
(`locality.py`).

The lowest unfinished position of a `ReliableSpout` is stored on its host and reported in the heartbeat. The assignment
carries it to the next host when the task moves. In a topology with state, positions are in the checkpoint only.

A batch for `execute_batch` grows while each pass brings more, but for no longer than the last call took, so waiting
never costs more than the call that it saves. If a batch raises, each of its tuples gets its own call.
"""
