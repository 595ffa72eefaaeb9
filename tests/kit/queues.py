"""Queues on ElasticMQ, pstest and ActiveMQ behind one interface. Clients get loopback endpoints and fake logins."""

import json
from contextlib import closing, contextmanager
from uuid import uuid4

import pytest
from servers.queues import Artemis

from kit.needs import started
from rainband.connectors.activemq.connection import StompConnection
from rainband.connectors.addresses import STOMP, Address, Server
from rainband.sinks import PubSubSink, SqsSink, StompSink
from rainband.sources import PubSubSpout, SqsSpout, StompSpout

REGION = "eu-west-1"
KEYS = {"aws_access_key_id": "dummy", "aws_secret_access_key": "s3cret"}
SECRETS = {"aws": "".join([f"{name}={value}\n" for name, value in KEYS.items()])}
OFFLINE = {"AWS_EC2_METADATA_DISABLED": "true", "NO_GCE_CHECK": "true", "STOMP_SKIP_HOSTNAME_SCAN": "1"}


def numbered(start, end):
    return [json.dumps({"id": number}) for number in range(start, end)]


def ids_in(bodies):
    return [json.loads(body)["id"] for body in bodies]


@contextmanager
def serving_queues(server_class, service_class):
    with pytest.MonkeyPatch.context() as patch, closing(started(server_class)) as server:
        for name, value in OFFLINE.items():
            patch.setenv(name, value)
        server.start()
        with closing(service_class(server)) as service:
            yield service


class Service:
    """`source_options` and `sink_options` return the arguments that name a queue from `create`."""

    keeps_messages = True  # across a restart
    takes_key = True

    def __init__(self, server):
        self.server = server

    def spout(self, name, **options):
        fields = {} if "of" in options else {"outputs": ["id"]}
        return self.spout_class(**{**self.source_options(name), **fields, **options})

    def sink(self, name, **options):
        return self.sink_class(**{**self.sink_options(name), **options})

    def restart(self):
        self.server.kill()
        self.server.start()

    def close(self):
        pass


class Sqs(Service):
    connector, spout_class, sink_class = "sqs", SqsSpout, SqsSink
    too_large = 300_000

    def __init__(self, server):
        import boto3

        super().__init__(server)
        self.client = boto3.Session().client("sqs", REGION, endpoint_url=server.endpoint, **KEYS)
        self.urls = {}

    def source_options(self, name):
        return {"queue": name, "region": REGION, "endpoint": self.server.endpoint, "secret": "aws"}

    sink_options = source_options

    def create(self, name="", ordered=False):
        name = name or f"q{uuid4().hex[:8]}{'.fifo' * ordered}"
        attributes = {"FifoQueue": "true"} if ordered else {}
        self.urls[name] = self.client.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"]
        return name

    def send(self, name, bodies, group=""):
        for start in range(0, len(bodies), 10):
            entries = [{"Id": uuid4().hex, "MessageBody": body} for body in bodies[start : start + 10]]
            for entry in entries if group else ():
                entry.update(MessageGroupId=group, MessageDeduplicationId=entry["Id"])
            assert not self.client.send_message_batch(QueueUrl=self.urls[name], Entries=entries).get("Failed")

    def take(self, name):
        """Remove the messages that are visible now, and return their bodies."""
        bodies, queue = [], {"QueueUrl": self.urls[name]}
        while messages := self.client.receive_message(**queue, MaxNumberOfMessages=10).get("Messages"):
            bodies += [message["Body"] for message in messages]
            entries = [{"Id": uuid4().hex, "ReceiptHandle": message["ReceiptHandle"]} for message in messages]
            self.client.delete_message_batch(**queue, Entries=entries)
        return bodies

    def close(self):
        self.client.close()


class PubSub(Service):
    connector, spout_class, sink_class = "pubsub", PubSubSpout, PubSubSink
    keeps_messages = False
    too_large = 5_000_000  # for pstest, whose gRPC server has the default limit

    def __init__(self, server):
        super().__init__(server)
        self.names = {}
        self._connect()

    def _connect(self):
        import grpc
        from google.pubsub_v1 import PublisherClient, SubscriberClient

        options = [("grpc.max_receive_message_length", -1), ("grpc.use_local_subchannel_pool", 1)]
        self.channel = channel = grpc.insecure_channel(f"127.0.0.1:{self.server.port}", options)
        self.publisher = PublisherClient(transport=PublisherClient.get_transport_class("grpc")(channel=channel))
        self.subscriber = SubscriberClient(transport=SubscriberClient.get_transport_class("grpc")(channel=channel))

    def source_options(self, name):
        return {"subscription": f"projects/shop/subscriptions/{name}", "endpoint": self.server.endpoint}

    def sink_options(self, name):
        return {"topic": f"projects/shop/topics/{name}", "endpoint": self.server.endpoint}

    def create(self, name="", ordered=False):
        name = name or f"q{uuid4().hex[:8]}"
        topic = self.publisher.create_topic(name=self.sink_options(name)["topic"]).name
        settings = {"topic": topic, "ack_deadline_seconds": 10, "enable_message_ordering": ordered}
        self.subscriber.create_subscription({"name": self.source_options(name)["subscription"], **settings})
        self.names[name] = ordered
        return name

    def send(self, name, bodies, group=""):
        for start in range(0, len(bodies), 1000):
            messages = [{"data": body.encode(), "ordering_key": group} for body in bodies[start : start + 1000]]
            self.publisher.publish(topic=self.sink_options(name)["topic"], messages=messages)

    def take(self, name):
        bodies, subscription = [], {"subscription": self.source_options(name)["subscription"]}
        request = {**subscription, "max_messages": 1000}
        while messages := self.subscriber.pull(request).received_messages:
            messages = sorted(messages, key=lambda each: int(each.message.message_id[1:]))  # pstest shuffles them
            bodies += [each.message.data.decode() for each in messages]
            self.subscriber.acknowledge({**subscription, "ack_ids": [each.ack_id for each in messages]})
        return bodies

    def restart(self):
        super().restart()
        self.close()
        self._connect()
        for name, ordered in self.names.items():
            self.create(name, ordered)

    def close(self):
        self.channel.close()


class Stomp(Service):
    connector, spout_class, sink_class = "stomp", StompSpout, StompSink
    takes_key = False

    def __init__(self, server):
        super().__init__(server)
        is_artemis = isinstance(server, Artemis)
        self.too_large = 0 if is_artemis else 1_500_000  # Artemis has no limit

    def source_options(self, name):
        return {"queue": name, "url": self.server.url}

    sink_options = source_options

    def connect(self):
        return closing(StompConnection(Server(Address("test", STOMP, self.server.url, ""), self.server.url)))

    def create(self, name="", ordered=False):
        return name or f"q{uuid4().hex[:8]}"

    def send(self, name, bodies, group=""):
        headers = {"persistent": "true", "destination-type": "ANYCAST", "JMSXGroupID": group or None}
        with self.connect() as stomp:
            for body in bodies:
                stomp.protocol.send(stomp.destination_of(name), body, headers=headers, receipt=stomp.make_receipt())
            stomp.flush()
            stomp.wait(lambda: len(stomp.receipts) == len(bodies), 120)

    def take(self, name):
        bodies = []
        with self.connect() as stomp:
            stomp.protocol.subscribe(
                stomp.destination_of(name), "0", "client-individual", {"subscription-type": "ANYCAST"}
            )
            stomp.flush()
            while stomp.poll(lambda: stomp.messages, 0.5):
                frame = stomp.messages.popleft()
                bodies.append(frame.body.decode())
                stomp.protocol.ack(frame.headers["ack"])
                stomp.flush()
        return bodies
