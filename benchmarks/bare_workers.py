"""The jobs of `scaling` as bare loops, which send batches to each other with msgspec and pyzmq, and save nothing."""

from __future__ import annotations

import json
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from datetime import datetime
from functools import partial
from itertools import cycle, islice
from multiprocessing import get_context
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import zmq
from servers import free_port

from benchmarks.results import WrongCount

LINES_PER_BATCH = 1000
START_S = 0.5
SECONDS = 1.5
Totals = dict[str, int]


class Job(NamedTuple):
    """`split` turns lines into a batch for each worker, and `add` adds a batch to the totals."""

    split: Callable[[Iterator[str], int], list[list[Any]]]
    add: Callable[[Totals, list[Any]], None]


def split_words(lines: Iterator[str], workers: int) -> list[list[Any]]:
    batches: list[list[Any]] = [[] for _ in range(workers)]
    for line in lines:
        for word in line.split():
            batches[hash(word) % workers].append(word)
    return batches


def add_words(totals: Totals, words: list[Any]) -> None:
    for word in words:
        totals[word] += 1


def split_orders(lines: Iterator[str], workers: int) -> list[list[Any]]:
    batches: list[list[Any]] = [[] for _ in range(workers)]
    for line in lines:
        order = json.loads(line)
        order["at"] = datetime.fromisoformat(order["at"])
        batches[hash(order["user"]) % workers].append(order)
    return batches


def add_orders(totals: Totals, orders: list[Any]) -> None:
    for order in orders:
        totals[order["user"]] += order["cents"]


WORDS = Job(split_words, add_words)
ORDERS = Job(split_orders, add_orders)


def work(job: Job, path: Path, addresses: list[str], began: float, index: int) -> tuple[int, int, float, float]:
    """Run one worker from the time `began`. Returns the rows that it read and added, and its CPU and wall time."""
    lines = cycle(path.read_text("utf-8").split("\n")[:-1])
    totals: Totals = defaultdict(int)
    read = added = 0
    with zmq.Context() as context:
        context.setsockopt(zmq.SNDHWM, 0)  # or two workers could wait for each other
        inbox = context.socket(zmq.PULL)
        inbox.bind(addresses[index])
        peers = {peer: context.socket(zmq.PUSH) for peer in range(len(addresses)) if peer != index}
        for peer, socket in peers.items():
            socket.connect(addresses[peer])
        time.sleep(max(0.0, began - time.monotonic()))
        cpu_before_s = time.process_time()
        is_reading, senders = True, len(peers)
        while is_reading or senders:
            if is_reading:
                batches = job.split(islice(lines, LINES_PER_BATCH), len(addresses))
                read += sum(map(len, batches))
                added += len(batches[index])
                job.add(totals, batches[index])
                is_reading = time.monotonic() < began + SECONDS
                for peer, socket in peers.items():
                    socket.send(msgspec.msgpack.encode((is_reading, batches[peer])))
            while senders and inbox.poll(0 if is_reading else 1000):
                has_more, batch = msgspec.msgpack.decode(inbox.recv())
                added += len(batch)
                job.add(totals, batch)
                senders -= not has_more
        result = read, added, time.process_time() - cpu_before_s, time.monotonic() - began
        for socket in (inbox, *peers.values()):
            socket.close(linger=-1)
    return result


def run(job: Job, path: Path, workers: int) -> dict[str, float]:
    """Returns the rate and the CPU time per row. Forked processes agree on the hash of a string."""
    addresses = [f"tcp://127.0.0.1:{free_port()}" for _ in range(workers)]
    run_worker = partial(work, job, path, addresses, time.monotonic() + START_S)
    with ProcessPoolExecutor(workers, get_context("fork")) as pool:
        read, added, cpu_s, wall_s = zip(*pool.map(run_worker, range(workers)), strict=True)
    if sum(read) != sum(added):
        raise WrongCount(f"the bare loop read {sum(read)} rows, but added {sum(added)}")
    return {"per_s": sum(added) / max(wall_s), "cpu_us": 1e6 * sum(cpu_s) / sum(added)}
