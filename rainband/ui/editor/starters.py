"""Flows to start from, and the data that they read. The data is the same each time."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from math import sin
from random import Random

from rainband.errors import UsageError
from rainband.ui.editor.folder import Folder
from rainband.ui.editor.forms.sql_writing import text_of
from rainband.ui.editor.records import FlowFile, Starter

BEGIN = datetime(2025, 6, 2, 9, tzinfo=UTC)
ROWS = 900
PEOPLE = ("ada", "bo", "cyn", "dev", "eli", "fay", "gus", "hui")
TAGS = ("rain", "python", "coffee", "cycling", "jazz")
ITEMS = {"tea": 450, "coffee": 900, "mug": 1200, "kettle": 3900, "grinder": 6400}
REGIONS = ("north", "east", "south", "west")

LIVE_ORDERS = """\
-- Makes up 50 orders a second, and adds up the sales of each region every five seconds.
CREATE TABLE orders (
  WATERMARK FOR created AS created
) WITH (connector = 'generated', example = 'orders', rate = 50);

CREATE VIEW per_region AS
SELECT window_start, region, sum(cents) AS cents
FROM TUMBLE(orders, created, INTERVAL 5 SECONDS)
GROUP BY ALL;

CREATE TABLE live_sales (
  PRIMARY KEY (window_start, region)
) WITH (connector = 'sqlite', url = {database});
INSERT INTO live_sales SELECT * FROM per_region;
"""
TRENDING_TAGS = """\
-- Counts the tags of English posts for each minute.
CREATE TABLE posts (
  WATERMARK FOR posted AS posted - INTERVAL 10 SECONDS
) WITH (connector = 'file', path = 'data/posts.jsonl');

CREATE VIEW english AS
SELECT *
FROM posts
WHERE author.language = 'en';

CREATE VIEW tags AS
SELECT *, unnest(tags) AS tag
FROM english;

CREATE VIEW per_minute AS
SELECT window_start, tag, count(*) AS posts
FROM TUMBLE(tags, posted, INTERVAL 1 MINUTE)
GROUP BY ALL;

CREATE TABLE trending (
  PRIMARY KEY (window_start, tag)
) WITH (connector = 'sqlite', url = {database});
INSERT INTO trending SELECT * FROM per_minute;
"""
SALES_BY_REGION = """\
-- Looks up the customer of each order, and adds up the sales of each region.
CREATE TABLE orders WITH (connector = 'file', path = 'data/orders.csv');

CREATE TABLE customers WITH (connector = 'file', path = 'data/customers.csv');

CREATE VIEW with_region AS
SELECT a.*, found.region
FROM orders AS a
LEFT JOIN customers AS found ON a.customer = found.customer;

CREATE VIEW priced AS
SELECT *, quantity * cents / 100 AS euros
FROM with_region;

CREATE VIEW per_region AS
SELECT region, count(*) AS orders, sum(euros) AS euros
FROM priced
GROUP BY ALL;

CREATE TABLE sales (
  PRIMARY KEY (region)
) WITH (connector = 'sqlite', url = {database});
INSERT INTO sales SELECT * FROM per_region;
"""
SENSOR_ALERTS = """\
-- Averages the temperature of each room, and keeps the minutes in which a room was too warm.
-- The data has a few broken and late readings, which the preview lists with their reasons.
CREATE TABLE readings (
  room TEXT,
  celsius DOUBLE,
  measured TIMESTAMPTZ,
  WATERMARK FOR measured AS measured - INTERVAL 5 SECONDS
) WITH (connector = 'file', path = 'data/readings.jsonl');

CREATE VIEW per_minute AS
SELECT window_start, room, avg(celsius) AS celsius
FROM TUMBLE(readings, measured, INTERVAL 1 MINUTE)
GROUP BY ALL;

CREATE VIEW too_warm AS
SELECT *
FROM per_minute
WHERE celsius > 26;

CREATE TABLE temperatures WITH (connector = 'sqlite', url = {database});
INSERT INTO temperatures SELECT * FROM per_minute;

CREATE TABLE alerts WITH (connector = 'sqlite', url = {database});
INSERT INTO alerts SELECT * FROM too_warm;
"""


def _time(seconds: float) -> str:
    return (BEGIN + timedelta(seconds=seconds)).strftime("%Y-%m-%dT%H:%M:%SZ")


def _posts(random: Random) -> Iterator[str]:
    for number in range(ROWS):
        weights = [1.2 + sin(number / 150 + 1.3 * place) for place in range(len(TAGS))]
        tags = sorted(set(random.choices(TAGS, weights, k=random.randint(1, 3))))
        author = {"name": random.choice(PEOPLE), "language": random.choice(("en", "en", "en", "de", "fr"))}
        post = {
            "id": number + 1,
            "posted": _time(number),
            "author": author,
            "likes": random.randrange(50),
            "tags": tags,
        }
        yield json.dumps(post)


def _orders(random: Random) -> Iterator[str]:
    yield "placed,customer,item,quantity,cents"
    for number in range(ROWS):
        item = random.choice(list(ITEMS))
        yield f"{_time(4 * number)},{random.choice(PEOPLE)},{item},{random.randint(1, 3)},{ITEMS[item]}"


def _customers(_: Random) -> Iterator[str]:
    yield "customer,region"
    yield from [f"{name},{REGIONS[place * place % 7 % 4] if place else 'west'}" for place, name in enumerate(PEOPLE)]


def _readings(random: Random) -> Iterator[str]:
    for number in range(ROWS):
        room = ("office", "kitchen", "server room")[number % 3]
        celsius = round(21 + 2 * (number % 3) + 3 * sin(number / 130 + number % 3) + random.gauss(0, 0.3), 1)
        measured = _time(number - 90 * (number % 400 == 399))
        yield json.dumps({"room": room, "celsius": "error" if number % 350 == 349 else celsius, "measured": measured})


STARTERS: dict[Starter, tuple[str, dict[str, Callable[[Random], Iterator[str]]]]] = {
    Starter(
        "live-orders", "Live orders", "The quickest start: generated orders, and their sales every five seconds."
    ): (
        LIVE_ORDERS,
        {},
    ),
    Starter("trending-tags", "Trending tags", "Filters posts, splits them into tags, and counts those per minute."): (
        TRENDING_TAGS,
        {"posts.jsonl": _posts},
    ),
    Starter("sales-by-region", "Sales by region", "Looks up the customer of each order, and adds up the sales."): (
        SALES_BY_REGION,
        {"orders.csv": _orders, "customers.csv": _customers},
    ),
    Starter(
        "sensor-alerts", "Sensor alerts", "Averages temperatures, finds warm rooms, and shows bad and late rows."
    ): (
        SENSOR_ALERTS,
        {"readings.jsonl": _readings},
    ),
}


def start(folder: Folder, name: str) -> FlowFile:
    """Create a starting flow and its data. Files that exist stay as they are. Raises UsageError."""
    text, data = next((found for starter, found in STARTERS.items() if starter.name == name), ("", {}))
    if not text:
        raise UsageError(f"there is no starter flow {name!r:.60}", f"Choose one of {[one.name for one in STARTERS]}")
    for file_name, lines in data.items():
        if not (file := folder.inside(f"data/{file_name}")).exists():
            folder.write(file, "".join([f"{line}\n" for line in lines(Random(file_name))]).encode())
    if not folder.file(name).exists():
        folder.save(name, text.format(database=text_of(f"sqlite:///{folder.path}/results.db")), "", overwrite=False)
    return folder.open(name)
