"""What `SqlSink` knows about tables. It is imported when a task starts, because SQLAlchemy takes long to import.

`changes` turns tuples into rows to store and keys to delete. `columns` converts a value exactly for its column, or
refuses it. `guesses` chooses the types of the sink's own tables. `database` has the statements that every database
knows, and `sqlite`, `postgres` and `mariadb` what differs. `writer` runs the transactions.
"""
