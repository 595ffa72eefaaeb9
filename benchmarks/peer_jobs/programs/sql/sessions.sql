CREATE TABLE events (
    id BIGINT, user TEXT, item TEXT, kind TEXT, cents BIGINT, "at" DOUBLE, shop TEXT, card TEXT,
    moment AS to_timestamp("at"),
    WATERMARK FOR moment AS moment - INTERVAL 5 SECOND
) WITH (connector = 'file', path = 'events.jsonl');

CREATE TABLE results (user TEXT, events BIGINT, cents BIGINT)
WITH (connector = 'file', path = 'out');

INSERT INTO results
SELECT user, count(*), sum(cents)
FROM SESSION(events, moment, INTERVAL 120010 MILLISECOND)
GROUP BY user, window_start, window_end;
