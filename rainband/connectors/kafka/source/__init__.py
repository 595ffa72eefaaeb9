"""How `KafkaSpout` reads. `source` takes what librdkafka has fetched, without waiting. `offsets` asks the brokers all
else, on a thread. `messages` makes rows.

Offsets are stored in the checkpoints of the topology, so they always match its state.
"""

from rainband.connectors.kafka.source.spout import KafkaSpout, written_at

__all__ = ["KafkaSpout", "written_at"]  # stored pickles name them here
