"""Tables that are too large to copy, and are asked for the keys that a stream needs.

A table is a function from a list of keys to their rows. `sql` and `redis` have those of servers, and `functions` wraps
the user's own. `cache` keeps the answers. `EnrichBolt`, `Stream.enrich` and SQL's lookup join are built on them.
"""

from rainband.tables.bolt import EnrichBolt
from rainband.tables.contract import TableUnavailable
from rainband.tables.redis import RedisTable
from rainband.tables.sql import SqlTable

__all__ = ["EnrichBolt", "RedisTable", "SqlTable", "TableUnavailable"]
