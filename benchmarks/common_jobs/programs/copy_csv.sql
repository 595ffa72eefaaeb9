CREATE TABLE events (id BIGINT, user TEXT, item TEXT, kind TEXT, cents BIGINT, "at" DOUBLE)
WITH (connector = 'file', path = 'events.csv');

CREATE TABLE results (id BIGINT, item TEXT, cents BIGINT)
WITH (connector = 'file', path = 'out', format = 'csv');

INSERT INTO results
SELECT id, upper(item), cents FROM events WHERE kind <> 'cart';
