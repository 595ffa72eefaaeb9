"""How `MySqlChanges` reads MySQL and MariaDB.

`stream` receives the binlog, and `binlog` parses it, with `table_maps`, `values` and `statements`. `log` takes each
change once from a `position`. `catalog` describes the tables, and `snapshot` copies them. `reader` joins the log and
the snapshot. `renames` follows columns. `gtids` and `servers` have what differs between the two servers.

The binlog is parsed here, because the library mysql-replication silently skips compressed transactions. Positions are
GTIDs only: they survive a failover, and MySQL's file position runs ahead of what a SELECT sees.
"""
