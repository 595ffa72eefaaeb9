"""JSON from Kafka, summed by key and minute, back to Kafka: the same job on rainband, Quix Streams and bytewax.

Each `on_*.py` is a program with the arguments SERVERS SOURCE_TOPIC RESULT_TOPIC, and runs until it is stopped.
"""
