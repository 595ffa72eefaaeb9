CREATE TABLE events (
    id BIGINT, user TEXT, item TEXT, kind TEXT, cents BIGINT, "at" DOUBLE, shop TEXT, card TEXT,
    moment AS to_timestamp("at"),
    WATERMARK FOR moment AS moment - INTERVAL 5 SECOND
) WITH (connector = 'file', path = 'events.jsonl');

CREATE TABLE results (start DOUBLE, events BIGINT)
WITH (connector = 'file', path = 'out');

INSERT INTO results
SELECT epoch(window_start), total
FROM (
    SELECT window_start, item, count(*) AS total
    FROM TUMBLE(events, moment, INTERVAL 1 MINUTE)
    GROUP BY window_start, item
)
QUALIFY row_number() OVER (PARTITION BY window_start ORDER BY total DESC) <= 3;
