-- Keeps the three regions with the most sales current in PostgreSQL. The secret `shop` holds the database's URL.
-- The table `best` only ever shows the result after a whole transaction.
SET consistency = 'transaction';

CREATE TABLE orders (id BIGINT PRIMARY KEY, buyer BIGINT, cents BIGINT)
WITH (connector = 'postgres-changes', secret = 'shop');

CREATE TABLE buyers (buyer BIGINT PRIMARY KEY, region TEXT)
WITH (connector = 'postgres-changes', secret = 'shop');

CREATE TABLE best (region TEXT PRIMARY KEY, cents BIGINT)
WITH (connector = 'postgres', secret = 'shop', owns_table = true);

INSERT INTO best
SELECT region, sum(cents) FROM orders JOIN buyers USING (buyer) GROUP BY region ORDER BY 2 DESC LIMIT 3;
