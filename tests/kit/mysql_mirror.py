"""Takes a mirror from MySQL or MariaDB into a search index through all that can happen to it."""

from itertools import count

from kit.connectors import until
from kit.mysql import cut_connections, purge_binlog, writing
from kit.search import InSearch
from rainband import Bolt, LocalCluster, TopologyBuilder
from rainband.sources import MySqlChanges


def check_mirror(database, search, rows):
    """`rows` must leave room for some inserts below the 10,000 documents that one search returns."""
    index, new_ids = InSearch(search), count(rows)
    database.run(
        "CREATE TABLE products (id INT PRIMARY KEY, name VARCHAR(20), stock INT)",
        "INSERT INTO products VALUES " + ", ".join([f"({n}, 'tea {n} ☕', 0)" for n in range(rows)]),
    )

    class Brake(Bolt):  # a local class is sent by value, so workers need not import the kit
        def execute(self, tup):
            pass

    def mirror(*columns, rate=None):
        """A `rate` makes the snapshot last long enough for a kill."""
        config = {"topology.checkpoint.interval.secs": 0.2, "topology.max.spout.pending": 200}
        builder = TopologyBuilder("mirror", config=config)
        builder.set_spout("products", MySqlChanges("products", url=database.url, outputs=columns))
        if rate:
            builder.set_bolt("brake", Brake(), rate=rate).global_grouping("products")
        sink = index.sink(key=["id"], delete_if={"op": "delete"}, truncate_if={"op": "truncate"})
        builder.set_bolt("index", sink).global_grouping("products")
        return builder.create_topology()

    def change(dice):
        yield f"UPDATE products SET stock = stock + 1 WHERE id IN {tuple(dice.sample(range(rows), 3))}"
        yield f"UPDATE products SET id = {next(new_ids)} WHERE id = {dice.randrange(rows)}"
        yield f"DELETE FROM products WHERE id = {dice.randrange(rows)}"
        yield f"INSERT INTO products (id, name, stock) VALUES ({next(new_ids)}, 'jam', 0)"

    def errors():
        return " | ".join([error.error for error in running.errors()])

    def wait_until_equal(*columns):
        table = database.run(f"SELECT {', '.join(columns)} FROM products ORDER BY id")
        until(lambda: sorted(index.rows(" ".join(columns))) == table, errors)

    def wait_for_progress():
        ((newest,),) = database.run("SELECT max(id) FROM products")
        until(lambda: max(index.rows("id"), default=(0,))[0] > newest, errors)

    columns = ("id", "name", "stock")
    with LocalCluster(processes=True, supervisors=1, slots=1) as cluster:
        with writing(database, change, pause_s=0.05):
            running = cluster.submit(mirror(*columns, rate=rows // 5))
            assert len(until(index.rows, errors)) < rows
            cluster.kill_worker(topology="mirror")
            wait_for_progress()
            database.kill()
            database.start()
            wait_for_progress()
            running = cluster.submit(mirror(*columns), replace=True)
            wait_for_progress()
        wait_until_equal(*columns)

        database.run("ALTER TABLE products ADD cents INT DEFAULT 310")
        until(lambda: "has the new column cents" in errors(), errors)
        assert "with a new snapshot" not in errors()
        running = cluster.submit(mirror(*columns, "cents"), replace=True, drop_state=["products"])
        until(lambda: "with a new snapshot" in errors(), errors)
        wait_until_equal(*columns, "cents")
        assert running.statistics().dead_letters == 0

        database.run("ALTER USER rainband@'127.0.0.1' ACCOUNT LOCK")
        cut_connections(database)
        database.run("DELETE FROM products WHERE id < 10")
        purge_binlog(database)
        database.run("ALTER USER rainband@'127.0.0.1' ACCOUNT UNLOCK")
        until(lambda: "probably purged" in str(running.statistics().health.findings), errors)
        running.kill(wait_s=0)
