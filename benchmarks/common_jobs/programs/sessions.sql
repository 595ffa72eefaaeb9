CREATE TABLE events (
    id BIGINT, user TEXT, item TEXT, kind TEXT, cents BIGINT, "at" TIMESTAMPTZ,
    WATERMARK FOR "at" AS "at" - INTERVAL 5 SECOND
) WITH (connector = 'file', path = 'timestamped.jsonl');

CREATE TABLE results (user TEXT, events BIGINT, clicks BIGINT)
WITH (connector = 'file', path = 'out');

INSERT INTO results
SELECT user, count(*), count(*) FILTER (kind = 'click')
FROM SESSION(events, "at", INTERVAL 120010 MILLISECOND)
GROUP BY user, window_start, window_end;
