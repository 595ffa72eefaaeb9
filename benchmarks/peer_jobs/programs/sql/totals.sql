CREATE TABLE events (id BIGINT, user TEXT, item TEXT, kind TEXT, cents BIGINT, "at" DOUBLE, shop TEXT, card TEXT)
WITH (connector = 'file', path = 'events.jsonl');

CREATE TABLE results (user TEXT, events BIGINT, cents BIGINT)
WITH (connector = 'file', path = 'out');

INSERT INTO results
SELECT user, count(*), sum(cents) FROM events GROUP BY user;
