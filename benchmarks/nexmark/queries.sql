-- The queries of Nexmark, over the tables persons, auctions and bids, and the static table side.
-- The table arriving_bids is bids with the column `arrived AS now()` and `WATERMARK FOR arrived AS arrived`.
-- 0
SELECT * FROM bids;
-- 1
SELECT auction, bidder, 0.908 * price AS euros, moment FROM bids;
-- 2
SELECT auction, price FROM bids WHERE auction % 123 = 0;
-- 3
SELECT name, city, state, auctions.id FROM auctions JOIN persons ON seller = persons.id
WHERE category = 10 AND state IN ('OR', 'ID', 'CA');
-- 4
SELECT category, avg(final) FROM (
    SELECT max(price) AS final, category FROM auctions AS a JOIN bids AS b ON id = auction
    WHERE b.date_time BETWEEN a.date_time AND expires GROUP BY id, category)
GROUP BY category;
-- 5
SELECT epoch(window_end) AS ended, auction, count(*) AS bids
FROM HOP(bids, moment, INTERVAL 2 SECOND, INTERVAL 10 SECOND) GROUP BY window_end, auction
QUALIFY rank() OVER (PARTITION BY window_end ORDER BY bids DESC) = 1;
-- 6
SELECT seller, avg(price) OVER (PARTITION BY seller ORDER BY moment, id ROWS 10 PRECEDING) FROM (
    SELECT id, seller, price, b.moment FROM auctions AS a JOIN bids AS b ON id = auction
    WHERE b.date_time BETWEEN a.date_time AND expires
    QUALIFY row_number() OVER (PARTITION BY id, seller ORDER BY price DESC, b.moment) = 1);
-- 7
SELECT auction, price, bidder FROM bids
JOIN (SELECT window_end, max(price) AS price FROM TUMBLE(bids, moment, INTERVAL 10 SECOND) GROUP BY ALL) USING (price)
WHERE moment BETWEEN window_end - INTERVAL 10 SECOND AND window_end;
-- 8
SELECT p.window_end, id, name
FROM (SELECT DISTINCT window_end, id, name FROM TUMBLE(persons, moment, INTERVAL 10 SECOND)) AS p
JOIN (SELECT DISTINCT window_end, seller FROM TUMBLE(auctions, moment, INTERVAL 10 SECOND)) AS a
ON id = seller AND p.window_end = a.window_end;
-- 9
SELECT id, seller, category, bidder, price FROM auctions AS a JOIN bids AS b ON id = auction
WHERE b.date_time BETWEEN a.date_time AND expires
QUALIFY row_number() OVER (PARTITION BY id ORDER BY price DESC, b.moment) = 1;
-- 10
SELECT *, strftime(moment, '%Y-%m-%d') AS day, strftime(moment, '%H:%M') AS minute FROM bids;
-- 11
SELECT bidder, count(*) AS bids, window_start, window_end FROM SESSION(bids, moment, INTERVAL 10 SECOND) GROUP BY ALL;
-- 12
SELECT bidder, count(*) AS bids, window_start, window_end FROM TUMBLE(arriving_bids, arrived, INTERVAL 10 SECOND) GROUP BY ALL;
-- 13
SELECT auction, bidder, price, value FROM bids JOIN side ON auction % 100 = key;
-- 14
SELECT auction, 0.908 * price AS euros, CASE WHEN hour(moment) BETWEEN 8 AND 18 THEN 'day' ELSE 'night' END AS shift,
    length(channel) - length(replace(channel, 'n', '')) AS letters
FROM bids WHERE euros BETWEEN 1000 AND 50000;
-- 15
SELECT moment::DATE AS day, count(*), count(*) FILTER (price < 10000), count(DISTINCT bidder),
    count(DISTINCT bidder) FILTER (price < 10000), count(DISTINCT auction), count(DISTINCT auction) FILTER (price < 10000)
FROM bids GROUP BY day;
-- 16
SELECT channel, moment::DATE AS day, max(strftime(moment, '%H:%M')), count(*), count(*) FILTER (price < 10000),
    count(DISTINCT bidder), count(DISTINCT bidder) FILTER (price < 10000), count(DISTINCT auction)
FROM bids GROUP BY channel, day;
-- 18
SELECT auction, bidder, price, channel, moment FROM (
    SELECT *, row_number() OVER (PARTITION BY bidder, auction ORDER BY moment DESC) AS place FROM bids)
WHERE place <= 1;
-- 19
SELECT auction, bidder, price, place FROM (
    SELECT *, row_number() OVER (PARTITION BY auction ORDER BY price DESC, moment) AS place FROM bids)
WHERE place <= 10;
-- 20
SELECT auction, bidder, price, seller, expires FROM bids JOIN auctions ON auction = id WHERE category = 10;
-- 21
SELECT auction, CASE channel WHEN 'channel-0' THEN 'main' ELSE regexp_extract(channel, '-(\d+)', 1) END AS number FROM bids;
-- 22
SELECT auction, split_part(channel, '-', 1) AS kind, split_part(channel, '-', 2) AS number FROM bids;
