SELECT item, count(*) AS events, sum(cents) AS total FROM 'events.csv' GROUP BY item
