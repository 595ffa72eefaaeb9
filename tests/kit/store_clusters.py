"""Clusters of three nodes on loopback. Each function is a context manager that yields the nodes."""

import signal
import subprocess
from contextlib import ExitStack, closing, contextmanager, suppress

import pymongo
from servers import free_port, kafka
from servers.brokers import Nats, RabbitMq
from servers.daemon import wait_for_port
from servers.mongodb import MongoDb

from kit.connectors import until
from kit.needs import started


@contextmanager
def three_of(kind):
    with ExitStack() as stack:
        yield [stack.enter_context(closing(started(kind))) for _ in range(3)]


def stop_cleanly(node):
    node.process.send_signal(signal.SIGTERM)
    node.process.wait()


def retry(look, *errors):
    """Like `until`, but these errors count as false."""

    def attempt():
        with suppress(*errors):
            return look()

    return until(attempt)


@contextmanager
def kafka_cluster(directory):
    """Each broker is also a controller."""
    controllers = {number: free_port() for number in (1, 2, 3)}
    voters = ",".join([f"{number}@127.0.0.1:{port}" for number, port in controllers.items()])
    with ExitStack() as stack:
        brokers = []
        for number, port in controllers.items():
            (home := directory / f"broker{number}").mkdir()
            broker = kafka.KafkaBroker(home)
            (home / "data/meta.properties").write_text(f"version=1\nnode.id={number}\ncluster.id={kafka.CLUSTER}\n")
            settings = kafka.SETTINGS.format(port=broker.port, controller=port, data=home / "data")
            settings += f"node.id={number}\ncontroller.quorum.voters={voters}\nmin.insync.replicas=2\n"
            broker.settings.write_text(settings.replace("replication.factor=1", "replication.factor=3"))
            stack.callback(broker.kill)
            broker.start()
            brokers.append(broker)
        for broker in brokers:
            wait_for_port(broker.port, broker.process, broker.directory / "broker.log")
        yield brokers


@contextmanager
def nats_cluster():
    with three_of(Nats) as nodes:
        places = [f"127.0.0.1:{free_port()}" for _ in nodes]
        routes = [f"nats://{place}" for place in places]
        for node, place in zip(nodes, places, strict=True):
            node.settings["server_name"] = f"node{node.port}"
            node.settings["cluster"] = {"name": "trial", "listen": place, "routes": routes}
            node.start()
        yield nodes


@contextmanager
def rabbit_cluster():
    with three_of(RabbitMq) as nodes:
        shared = {name: nodes[0].environment[name] for name in ("HOME", "ERL_EPMD_PORT")}  # HOME has the cookie
        for number, node in enumerate(nodes):
            node.environment |= shared | {"RABBITMQ_NODENAME": f"node{number}@localhost"}
            with (node.directory / "server.conf").open("a") as settings:
                for peer in range(number + 1) if number else ():
                    settings.write(f"cluster_formation.classic_config.nodes.{peer + 1} = node{peer}@localhost\n")
            node.start()
        yield nodes


class MongoMember(MongoDb):
    """It does not initiate a replica set of its own."""

    def start(self):
        log = self.directory / "log"
        argv = [*self.argv, f"--port={self.port}", f"--dbpath={self.directory}", "--wiredTigerCacheSizeGB=0.25"]
        argv += ["--setParameter=shutdownTimeoutMillisForSignaledShutdown=2000", "--setParameter=enableTestCommands=1"]
        with log.open("ab") as file:
            self.process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=file, stderr=file)
        wait_for_port(self.port, self.process, log)

    def run(self, *command, **options):
        with pymongo.MongoClient(self.url, directConnection=True) as client:
            return client.admin.command(*command, **options)

    def is_ready(self):
        hello = self.run("hello")
        return "primary" in hello and (hello["isWritablePrimary"] or hello["secondary"])


@contextmanager
def mongo_cluster():
    with three_of(MongoMember) as nodes:
        for node in nodes:
            node.start()
        members = [{"_id": number, "host": f"127.0.0.1:{node.port}"} for number, node in enumerate(nodes)]
        nodes[0].run("replSetInitiate", {"_id": "trial", "members": members})
        for node in nodes:
            retry(node.is_ready, pymongo.errors.PyMongoError)
        yield nodes


class MongoPair:
    """The primary and one secondary of a cluster, as a pair like those in `kit.replicas`."""

    REFUSAL = "(?i)not ?primary"

    def __init__(self, nodes):
        self.primary, self.replica, self.third = sorted(nodes, key=lambda node: node.run("hello")["secondary"])
        self.is_paused = False

    def pause_replica(self):
        self.third.run("replSetSyncFrom", f"127.0.0.1:{self.primary.port}")
        self.replica.run("configureFailPoint", "stopReplProducer", mode="alwaysOn")
        self.is_paused = True

    def resume_replica(self):
        self.replica.run("configureFailPoint", "stopReplProducer", mode="off")
        self.is_paused = False

    def switch_roles(self):
        retry(lambda: self.replica.run("replSetStepUp"), pymongo.errors.OperationFailure)
        until(lambda: self.primary.run("hello")["secondary"])
        self.primary, self.replica = self.replica, self.primary
