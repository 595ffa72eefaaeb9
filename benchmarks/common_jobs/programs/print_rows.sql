SELECT id, item, cents FROM 'events.csv' WHERE kind <> 'cart'
