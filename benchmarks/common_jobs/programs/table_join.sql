CREATE TABLE events (id BIGINT, user TEXT, item TEXT, kind TEXT, cents BIGINT, "at" DOUBLE)
WITH (connector = 'file', path = 'events.jsonl');

CREATE TABLE results (id BIGINT, country TEXT)
WITH (connector = 'file', path = 'out');

INSERT INTO results
SELECT id, country FROM events JOIN 'users.csv' USING (user);
