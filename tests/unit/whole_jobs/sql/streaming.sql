-- Queries that run on the endless tables a and b. d is a static table.
SELECT upper(k), v // 2, k.lower(), [x || k FOR x IN tags], {'N': v}.N, to_json(tags)->>0 FROM a WHERE v > 1 OR k IS NULL;
SELECT * EXCLUDE (tags) REPLACE (v + 1 AS v), v * 2 AS twice, twice + 1 FROM a WHERE twice > 2;
SELECT id, tag, n FROM a, UNNEST(tags) WITH ORDINALITY AS u(tag, n) UNION ALL SELECT id, unnest(tags), 0.5 FROM b;
SELECT s.*, id FROM (SELECT id, {'x': v, 'y': k} AS s FROM a) WHERE s.x IN (SELECT v FROM d);
SELECT a.id, d.id FROM d RIGHT JOIN a USING (k, v);
SELECT window_start, k, count(*), sum(v), avg(v), min(t), count(v) FILTER (v > 2) FROM TUMBLE(a, t, INTERVAL 10 SECOND) GROUP BY ALL;
SELECT window_end, median(v), count(DISTINCT k), list(id ORDER BY v, id), geomean(id + 1),
percentile_cont(0.3) WITHIN GROUP (ORDER BY v) FROM HOP(a, t, INTERVAL 5 SECOND, INTERVAL 15 SECOND) GROUP BY 1;
SELECT epoch(window_end), v % 2 AS odd, sum(v) AS v FROM HOP(a, t, INTERVAL 2 SECOND, INTERVAL 6 SECOND) GROUP BY 1, odd HAVING v > 3;
SELECT window_start, k, grouping(k), count(*) FROM TUMBLE(a, t, INTERVAL 20 SECOND) GROUP BY window_start, ROLLUP (k);
SELECT {'minute': strftime(window_start, '%Y-%m-%d %H:%M')} AS w, count(*) FROM TUMBLE(a, t, INTERVAL 1 MINUTE) GROUP BY w;
SELECT DISTINCT window_start, k FROM TUMBLE(a, t, INTERVAL 10 SECOND);
SELECT window_end, k, count(*) AS a FROM HOP(a, t, INTERVAL 5 SECOND, INTERVAL 10 SECOND) GROUP BY window_end, k
QUALIFY rank() OVER (PARTITION BY window_end ORDER BY a DESC) <= 2;
SELECT id, lag(v IGNORE NULLS) OVER w, sum(v) OVER (PARTITION BY window_end) FROM TUMBLE(a, t, INTERVAL 20 SECOND)
WINDOW w AS (PARTITION BY k, window_start ORDER BY id);
WITH small AS (SELECT window_start AS began, k, sum(v) AS total FROM TUMBLE(a, t, INTERVAL 5 SECOND) GROUP BY ALL)
SELECT window_start, max(total), count(*) FROM TUMBLE(small, began, INTERVAL 20 SECOND) GROUP BY ALL;
WITH both_ AS (FROM a UNION ALL FROM b)
SELECT window_start, d.v, count(*) FROM TUMBLE(both_, t, INTERVAL 10 SECOND) AS x LEFT JOIN d ON x.k = d.k GROUP BY ALL;
SELECT a.id, b.id FROM a, b WHERE a.v = b.v::INT AND b.t - a.t < INTERVAL 8 SECOND AND b.t >= a.t AND a.k <> 'a';
SELECT a.id, b.id, c.id FROM a LEFT JOIN b ON a.k = b.k AND b.t BETWEEN a.t AND a.t + INTERVAL 5 SECOND AND a.v > 0
JOIN a AS c ON c.v = a.v AND c.t BETWEEN a.t - INTERVAL 9 SECOND AND a.t;
WITH pairs AS (SELECT a.t, b.v FROM a JOIN b ON a.k = b.k AND b.t BETWEEN a.t - INTERVAL 2 SECOND AND a.t + INTERVAL 9 SECOND)
SELECT window_start, sum(v) FROM TUMBLE(pairs, t, INTERVAL 10 SECOND) GROUP BY ALL;
WITH x AS (SELECT window_start, k, count(*) AS n FROM TUMBLE(a, t, INTERVAL 10 SECOND) GROUP BY ALL),
y AS (SELECT window_start, k, max(v) AS m FROM TUMBLE(b, t, INTERVAL 10 SECOND) GROUP BY ALL)
SELECT window_start, sum(n), count(m), count(*) FROM x FULL JOIN y USING (window_start, k) GROUP BY ALL;
SELECT x.id FROM a AS x JOIN (SELECT window_start, window_end, max(v) AS top FROM TUMBLE(a, t, INTERVAL 10 SECOND) GROUP BY ALL) AS m
ON x.v = m.top AND x.t >= m.window_start AND x.t < m.window_end;
SELECT window_end, k FROM TUMBLE(a, t, INTERVAL 10 SECOND) EXCEPT SELECT window_end, k FROM TUMBLE(b, t, INTERVAL 10 SECOND);
SELECT window_end, string_agg(DISTINCT k, '|' ORDER BY k), max(t) + INTERVAL '3 mins', sum(json_array_length(j->'x'))
FROM TUMBLE(a, t, INTERVAL '1 min'), (SELECT to_json({'x': tags}) AS j) GROUP BY GROUPING SETS ((window_end, v), (window_end));
SELECT e, max(n) FROM (SELECT epoch(window_end) AS e, k, count(*) AS n FROM TUMBLE(a, t, INTERVAL 10 SECOND) GROUP BY ALL) GROUP BY e;
SELECT a.id, b.id FROM a JOIN b ON a.k = b.k AND epoch(b.t) - epoch(a.t) BETWEEN -1.5 AND 4;
SELECT v * 2 AS x, [x || k FOR x IN tags], (SELECT max(x) FROM unnest(tags) AS u(x)) FROM a;
SELECT a.id, b.id FROM a LEFT JOIN b ON a.k = b.k AND abs(date_diff('second', a.t, b.t)) <= 3;
SELECT a.id, b.id FROM a JOIN b ON a.k = b.k AND extract(epoch FROM b.t - a.t) > -2 AND epoch(b.t - a.t) < 5;
SELECT window_end, list(id ORDER BY id)[2], list(v ORDER BY id)[:2] FROM TUMBLE(a, t, INTERVAL 10 SECOND) GROUP BY 1;
SELECT list[1], s.array[2], map['k'], interval - 1, force, drop FROM (
SELECT tags AS list, {'array': tags} AS s, MAP {'k': k} AS map, v AS interval, id AS force, k AS drop FROM a);
SELECT (v / 3)::FLOAT(24), (v / 3)::FLOAT(53), (v / 3)::FLOAT FROM a;
SELECT a.id, b.id FROM a LEFT JOIN b ON b.t BETWEEN a.t AND a.t + INTERVAL 2 SECOND;
SELECT id, v IN (SELECT v FROM d WHERE d.k = a.k), x.n FROM a, LATERAL (SELECT count(*) AS n FROM d WHERE d.v < a.v) x
WHERE NOT EXISTS (FROM b WHERE b.k = a.k AND b.t BETWEEN a.t AND a.t + INTERVAL 3 SECOND);
