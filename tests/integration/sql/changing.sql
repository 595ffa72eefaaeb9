-- Queries whose results change. The tables a and b have a key and deletions, and s only appends.
SELECT count(*), sum(v), min(v), max(k), avg(v) FROM a;
SELECT k, count(*) FILTER (v > 2), sum(v / 4), max(v) FROM a GROUP BY k HAVING count(*) > 1;
SELECT k, count(DISTINCT v), count(DISTINCT tags) FILTER (v > 0), avg(id), min(id) FROM a GROUP BY k;
SELECT k, sum(DISTINCT v), count(*) FROM s GROUP BY k;
SELECT k, median(v), list(id ORDER BY id) FROM a GROUP BY k;
SELECT k, v % 2, count(*) FROM a GROUP BY ROLLUP (k, v % 2);
SELECT DISTINCT tags FROM a;
SELECT k, sum(a.id) FROM a JOIN b USING (k) GROUP BY k ORDER BY 2 DESC, 1 LIMIT 2;
SELECT id, v FROM s ORDER BY v DESC, id LIMIT 3 OFFSET 1;
SELECT * FROM (SELECT id, k, row_number() OVER (PARTITION BY k ORDER BY id DESC) AS n FROM s) WHERE n <= 2;
SELECT id, rank() OVER (PARTITION BY k ORDER BY v) AS n FROM a QUALIFY n < 3;
SELECT id, sum(v) OVER (PARTITION BY k), lead(id) OVER (PARTITION BY v ORDER BY id) FROM a;
SELECT a.id, b.id FROM a FULL JOIN b ON a.k = b.k AND a.v < b.v + 1;
SELECT id FROM a WHERE v IN (SELECT v FROM s WHERE k = 'a');
SELECT k, v FROM a EXCEPT SELECT k, v FROM b;
SELECT k FROM a INTERSECT ALL SELECT k FROM s;
SELECT k FROM a UNION SELECT k FROM s ORDER BY k LIMIT 2;
SELECT a.id, d.id FROM a LEFT JOIN d USING (v);
