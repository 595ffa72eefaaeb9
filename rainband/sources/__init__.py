"""Sources: spouts that read from other systems, and the contract for more. They use only the public API of rainband."""

from rainband.sources.contract import Block, Reader, Source, SourceContext
from rainband.sources.deletions import Deletions
from rainband.sources.feeds.sse import SseSpout
from rainband.sources.feeds.tcp import SocketSpout
from rainband.sources.feeds.websocket import WebSocketSpout
from rainband.sources.files.spout import FileSpout
from rainband.sources.iterables import IterableSpout
from rainband.sources.kafka import KafkaSpout
from rainband.sources.mqtt import MqttSpout
from rainband.sources.postgres.spout import PostgresChanges
from rainband.sources.rabbit import RabbitSpout
from rainband.sources.redis import RedisStreamSpout
from rainband.sources.spout import SourceSpout
from rainband.sources.sql import SqlSpout
from rainband.sources.webhook.spout import WebhookSpout

__all__ = [
    "Block", "Deletions", "FileSpout", "IterableSpout", "KafkaSpout", "MqttSpout", "PostgresChanges", "RabbitSpout",
    "Reader", "RedisStreamSpout", "SocketSpout", "Source", "SourceContext", "SourceSpout", "SqlSpout", "SseSpout",
    "WebSocketSpout", "WebhookSpout",
]  # fmt: skip
