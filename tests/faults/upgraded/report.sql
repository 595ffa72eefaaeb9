-- A script with a window and an updating table. Tests fill in the three variables.
CREATE TABLE orders (buyer TEXT, cents BIGINT, second BIGINT, placed AS to_timestamp(second), WATERMARK FOR placed AS placed)
WITH (connector = 'file', path = '$rows', follow = $follow, idle_s = 3600);

CREATE TABLE per_row (second BIGINT, buyer TEXT) WITH (connector = 'sqlite', url = 'sqlite:///$out/out.db');
CREATE TABLE minutes (buyer TEXT, start DOUBLE, cents BIGINT) WITH (connector = 'file', path = '$out/minutes');
CREATE TABLE totals (buyer TEXT PRIMARY KEY, cents BIGINT) WITH (connector = 'sqlite', url = 'sqlite:///$out/out.db');
CREATE TABLE kinds (buyer TEXT PRIMARY KEY, prices BIGINT, minutes BIGINT) WITH (connector = 'sqlite', url = 'sqlite:///$out/out.db');
CREATE TABLE recent (buyer TEXT, second BIGINT, cents BIGINT) WITH (connector = 'file', path = '$out/recent');

INSERT INTO per_row SELECT second, buyer FROM orders;
INSERT INTO minutes SELECT buyer, epoch(window_start), sum(cents)
  FROM TUMBLE(orders, placed, INTERVAL 1 MINUTE) GROUP BY buyer, window_start;
INSERT INTO minutes SELECT buyer || '-large', epoch(window_start), sum(cents)
  FROM TUMBLE(orders, placed, INTERVAL 1 MINUTE) WHERE cents > 50 GROUP BY buyer, window_start;
INSERT INTO recent SELECT buyer, second,
  sum(cents) OVER (PARTITION BY buyer ORDER BY placed RANGE INTERVAL 1 MINUTE PRECEDING) FROM orders;
INSERT INTO totals SELECT buyer, sum(cents) FROM orders GROUP BY buyer;
INSERT INTO kinds SELECT buyer, count(DISTINCT cents), count(DISTINCT second // 60) FROM orders GROUP BY buyer;
