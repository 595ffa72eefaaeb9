"""offloop: runs components whose callbacks are `async def` or `blocking`, and so must not run on the worker's loop.

`runners` run the calls on threads, on an asyncio loop, or under a virtual clock. `bolts` and `spouts` are the tasks
that send their calls there.

Async callbacks run on one asyncio loop per worker, blocking executors on one thread each. What they emit and ack
returns in batches to the worker's loop. With a virtual clock both run inline. The worker's loop also notices when user
code blocks the asyncio loop: timing every step of every coroutine would cost more than most of them do.

A stateful bolt that blocks runs only the user's callback on its thread, and the loop commits it (`stateful.py`). So a
checkpoint never waits for a call.

Other threads never touch a task. They queue functions, which it calls at the start of its turn, so gates and tickets
hold for them too (`mail.py`). With state, `until_ack.py` is one more runner, whose calls end with an ack.

A sink's task packs its rows for the checkpoint as they arrive, because pickling them at the snapshot costs more than
the bolts before it.
"""
