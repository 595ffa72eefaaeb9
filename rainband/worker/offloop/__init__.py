"""offloop: runs components whose callbacks are `async def` or `blocking`, and so must not run on the worker's loop.

`runners` run the calls on threads, on an asyncio loop, or under a virtual clock.

Async callbacks run on one asyncio loop per worker, blocking executors on one thread each. What they emit and ack
returns in batches to the worker's loop. With a virtual clock both run inline. The worker's loop also notices when user
code blocks the asyncio loop: timing every step of every coroutine would cost more than most of them do.

Other threads never touch a task. They queue functions, which it calls at the start of its turn, so gates and tickets
hold for them too (`mail.py`). If one of them dies, that is an error of its task (`background.py`). So is
the death of an asyncio task that nobody awaits (`lasting_task.py`).
"""
