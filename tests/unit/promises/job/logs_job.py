"""The sources of logs.zip, in the manner of sources_job.py, and a savepoint with elements that wait in `debounce`."""

import asyncio
import os
import shutil
from contextlib import chdir, contextmanager

import sources_job
from servers.brokers import Nats
from servers.daemon import PASSWORD
from servers.mysql import BinlogMariaDb
from sources_job import FIRST, HOW, append, messages, serving

import rainband as rb
from rainband import sources
from rainband.streams import StreamBuilder


@contextmanager
def nats():
    """A position has the time of a message, so the sample keeps the server's files."""
    from nats import connect

    async def publish(numbers):
        client = await connect(f"nats://127.0.0.1:{server.port}", user="rainband", password=PASSWORD)
        await client.jetstream().add_stream(name="NUMBERS", subjects=["numbers.*"])
        for n, message in zip(numbers, messages(numbers), strict=True):
            await client.jetstream().publish(f"numbers.{n % 2}", message.encode())
        await client.close()

    server, is_new = Nats(), not os.path.exists("nats")
    try:
        if not is_new:
            shutil.copytree("nats", server.directory / "data")
        server.start()
        if is_new:
            asyncio.run(publish(FIRST))
        spout = sources.NatsSpout("NUMBERS", subjects=["numbers.0", "numbers.1"], **HOW)
        yield spout, lambda numbers: asyncio.run(publish(numbers)), server.url
        if is_new:
            server.process.terminate()
            server.process.wait()
            shutil.copytree(server.directory / "data", "nats")
    finally:
        server.close()


@contextmanager
def mysql_changes():
    """A position has the start time of a transaction, so each new server gets those of the sample."""

    def run(statement):
        server.run("SET timestamp = 1709287200", statement)

    def send(numbers):
        run("INSERT INTO numbers VALUES " + ", ".join(f"({n})" for n in numbers))

    with serving(BinlogMariaDb) as server:
        run("CREATE TABLE numbers (n INTEGER PRIMARY KEY)")
        send(FIRST)
        yield sources.MySqlChanges("numbers", **HOW), send, server.url


def parity(row):
    return row["n"] % 2


def debounced(follow=True):
    builder = StreamBuilder("debounced", {"topology.checkpoint.interval.secs": 0.2})
    rows = builder.source(sources.FileSpout("edits.jsonl", outputs=["n"], follow=follow), name="rows")
    rows.key_by(parity).debounce(600, name="quiet").values().to("keep", sources_job.Keep(), fields=["n"], parallelism=1)
    return builder.create_topology()


def write_debounced():
    append("edits.jsonl", messages(FIRST))
    with rb.LocalCluster() as cluster:
        running = cluster.submit(debounced())
        running.wait_until(lambda now: now.components["quiet"].executed == len(FIRST), 120)
        running.savepoint("debounced.savepoint")


def write_samples(work, target):
    (folder := work / "sample").mkdir()
    with chdir(folder):
        write_debounced()
        for source in nats, mysql_changes:
            sources_job.write_sample(source)
        shutil.make_archive(str(target / "logs"), "zip", folder)
