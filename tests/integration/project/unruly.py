"""Bolts that treat the worker's process as their own."""

import asyncio
import logging.config
import multiprocessing
import os
import sys
import time

from rainband import Bolt, Spout, TopologyBuilder


def square(number):
    return number * number


class Methods(Spout):
    outputs = ("method",)

    def next_tuple(self):
        for method in ("fork", "spawn", "forkserver"):
            self.emit([method], message_id=method)
        self.finish()


class Pools(Bolt):
    def execute(self, tup):
        with multiprocessing.get_context(tup["method"]).Pool(1) as pool:
            assert pool.map(square, [2, 3]) == [4, 9]
            pool.apply_async(time.sleep, [600]).wait(0.1)
        child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[600])
        child.start()
        child.terminate()
        child.join()


class Exits(Bolt):
    max_in_flight = 1

    def prepare(self, context):
        logging.config.dictConfig({"version": 1, "root": {"level": "CRITICAL", "handlers": []}})
        print("role", os.environ.get("CLOUD_ROLE"), "other", os.environ.get("OTHER_ROLE"))

    async def execute(self, tup):
        await asyncio.gather(self.leave(tup["method"]))

    async def leave(self, method):
        if method == "fork":
            sys.exit("cannot reach amqp://shop:Sesame@queue")


def topology():
    builder = TopologyBuilder("unruly")
    builder.set_spout("methods", Methods())
    builder.set_bolt("pools", Pools()).shuffle_grouping("methods")
    builder.set_bolt("exits", Exits()).shuffle_grouping("methods")
    return builder.create_topology()
