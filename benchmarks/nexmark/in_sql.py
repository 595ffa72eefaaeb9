"""The queries of Nexmark in SQL, over files or a topic."""

from __future__ import annotations

import json
import re
from pathlib import Path

from benchmarks.nexmark.bids import Sum
from rainband import Bolt, Topology, Tuple
from rainband.sql import Query

_TEXT = Path(__file__).with_name("queries.sql").read_text()
QUERIES = {int(number): query for number, query in re.findall(r"-- (\d+)\n([^;]+);", _TEXT)}
# Every engine's query 7 is measured without the join that finds the bid of the highest price. Query 8 is summed
# per window, as it is for Flink.
MEASURED = {
    **QUERIES,
    7: "SELECT epoch(window_end) AS ended, max(price) AS price FROM TUMBLE(bids, moment, '10 seconds') GROUP BY ALL",
    8: f"SELECT epoch(window_end), sum(id), sum(length(name)) FROM ({QUERIES[8]}) GROUP BY window_end",
}
TABLES = {
    "bids": "auction BIGINT, bidder BIGINT, price BIGINT",
    "persons": "id BIGINT, name TEXT",
    "auctions": "id BIGINT, seller BIGINT",
}
TIME = "date_time BIGINT, moment AS epoch_ms(date_time), WATERMARK FOR moment AS moment - INTERVAL 3 SECOND"


class LastRow(Bolt):
    """Writes each row over the one before, as JSON."""

    def __init__(self, path: str) -> None:
        self.path = Path(path)

    def execute(self, tup: Tuple) -> None:
        self.path.write_text(json.dumps(tup.values))


def topology(directory: str, source: str, query: int, options: str = "") -> Topology:
    """`source` is a file of bids, a folder with persons and auctions, or kafka://SERVERS/TOPIC."""
    script = ""
    for name, columns in TABLES.items():
        if source.startswith("kafka://"):
            _, _, servers, topic = source.split("/")
            connector = f"'kafka', servers = '{servers}', topic = '{topic}'"
        else:
            path = source if name == "bids" else f"{source}/{name}.csv"
            connector = f"'file', format = 'csv', header = false, path = '{path}'"
        script += f"CREATE TABLE {name} ({columns}, {TIME}) WITH (connector = {connector}{options});"
    return Query(script + MEASURED[query]).topology(f"nexmark-{query}", show=Sum(directory))
