CREATE TABLE events (id BIGINT, user TEXT, item TEXT, kind TEXT, cents BIGINT, "at" DOUBLE, shop TEXT, card TEXT)
WITH (connector = 'file', path = 'events.jsonl');

CREATE TABLE results (id BIGINT, item TEXT, cents BIGINT)
WITH (connector = 'file', path = 'out');

INSERT INTO results
SELECT id, upper(item), cents FROM events WHERE kind <> 'cart';
