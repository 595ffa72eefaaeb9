"""What the connectors of Cassandra and ClickHouse share."""
