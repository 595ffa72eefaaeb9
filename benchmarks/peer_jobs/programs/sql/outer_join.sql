CREATE TABLE events (
    id BIGINT, user TEXT, item TEXT, kind TEXT, cents BIGINT, "at" DOUBLE, shop TEXT, card TEXT,
    moment AS to_timestamp("at"),
    WATERMARK FOR moment AS moment - INTERVAL 5 SECOND
) WITH (connector = 'file', path = 'events.jsonl');

CREATE TABLE payments (
    id BIGINT, "at" DOUBLE,
    moment AS to_timestamp("at"),
    WATERMARK FOR moment AS moment - INTERVAL 5 SECOND
) WITH (connector = 'file', path = 'payments.jsonl');

CREATE TABLE results (id BIGINT, cents BIGINT, paid BOOLEAN)
WITH (connector = 'file', path = 'out');

INSERT INTO results
SELECT coalesce(events.id, payments.id), cents, payments.id IS NOT NULL
FROM events FULL JOIN payments
    ON payments.id = events.id AND payments.moment BETWEEN events.moment AND events.moment + INTERVAL 30 SECOND;
