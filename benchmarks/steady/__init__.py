"""Delay and CPU while rows arrive at a steady rate, which is how most jobs spend their time.

The Kafka job keeps a running total for each customer. Each `on_*.py` is that job as a program with the arguments
SERVERS SOURCE_TOPIC RESULT_TOPIC, and runs until it is stopped. `postgres.py` mirrors a table on two workers.
`setups.py` runs the Kafka job with more tasks, and with shared state, and `backlog.py` runs it on a backlog.
"""
