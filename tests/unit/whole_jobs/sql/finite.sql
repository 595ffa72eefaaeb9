-- Queries that need the end of their input.
SELECT count(*), sum(v), median(v) FROM a WHERE v > 100;
SELECT k, count(*) AS n FROM a GROUP BY CUBE (k) HAVING n > 1 ORDER BY sum(id) DESC LIMIT 3;
SELECT DISTINCT ON (k) k, id FROM a ORDER BY k, id DESC;
SELECT id, sum(v) OVER (ORDER BY id ROWS 2 PRECEDING) FROM a ORDER BY ALL LIMIT 5 OFFSET 2;
SELECT id FROM a WHERE v > (SELECT avg(v) FROM b);
SELECT a.id, b.id FROM a FULL JOIN b ON a.v = b.v AND a.k < b.k;
SELECT a.id, b.t FROM a ASOF JOIN b ON a.k = b.k AND a.t >= b.t;
SELECT k FROM a UNION SELECT k FROM b ORDER BY k;
SELECT max(COLUMNS('id|v')) FROM a;
PIVOT a ON k IN ('a', 'b') USING sum(id) GROUP BY v;
SELECT n * 2 FROM range(3) AS r(n);
SELECT count(*) FROM a GROUP BY if(id % 2 = 0, upper(k), k) COLLATE NOCASE;
SELECT a.id, b.id FROM a, d RIGHT JOIN b ON b.v = d.v WHERE a.id < 2;
