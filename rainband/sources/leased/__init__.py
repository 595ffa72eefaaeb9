"""The base for queues that lend messages until they are deleted, such as SQS.

    received -> unread -> emitted -> processed -> deleted        leases are renewed until the last step

`Ledger` decides what happens to each message, and `Consumer` makes the calls. One of its threads receives, because a
long poll outlasts a `read`. Another renews and deletes, because a slow bolt stops the worker's loop, and with it all
calls to the reader. Both belong to the source and not to its reader, so that receipts outlast a reader that has failed.

A failed row is retried inside rainband, because each release counts towards the queue's own dead-letter limit.

An outage can void receipts, so that messages return. Unread ones are then given up, and processed ones are remembered
and only deleted again. So each group goes on where it was.
"""
