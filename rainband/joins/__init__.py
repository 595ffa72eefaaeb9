"""Joins in event time, and lookups of the newest row. They use only the public API of stateful bolts."""

from rainband.joins.bolt import JoinBolt
from rainband.joins.latest import LatestBolt
from rainband.joins.lookup import LookupBolt

__all__ = ["JoinBolt", "LatestBolt", "LookupBolt"]
