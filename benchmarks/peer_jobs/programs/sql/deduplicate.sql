CREATE TABLE events (id BIGINT, user TEXT, item TEXT, kind TEXT, cents BIGINT, "at" DOUBLE, shop TEXT, card TEXT)
WITH (connector = 'file', path = 'repeats.jsonl');

CREATE TABLE results (id BIGINT, user TEXT, item TEXT, kind TEXT, cents BIGINT, "at" DOUBLE, shop TEXT, card TEXT)
WITH (connector = 'file', path = 'out');

INSERT INTO results
SELECT * FROM events
QUALIFY row_number() OVER (PARTITION BY id ORDER BY "at") = 1;
