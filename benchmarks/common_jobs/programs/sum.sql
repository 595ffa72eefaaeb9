CREATE TABLE events (id BIGINT, user TEXT, item TEXT, kind TEXT, cents BIGINT, "at" DOUBLE)
WITH (connector = 'file', path = 'events.jsonl');

CREATE TABLE results (user TEXT, total BIGINT)
WITH (connector = 'file', path = 'out');

INSERT INTO results
SELECT user, sum(cents) FROM events GROUP BY user;
