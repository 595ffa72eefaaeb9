CREATE TABLE events (id BIGINT, user TEXT, item TEXT, kind TEXT, cents BIGINT, "at" DOUBLE)
WITH (connector = 'file', path = $path);

CREATE TABLE results (id BIGINT, item TEXT, cents BIGINT)
WITH (connector = 'file', path = 'out');

INSERT INTO results
SELECT id, upper(item), cents FROM events WHERE kind <> 'cart';
