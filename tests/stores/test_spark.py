"""Spark reads the tables that the other tests of lakes leave behind, and finds the same rows as Polars.

It also maintains and replaces tables while a sink writes them, and changes those that a spout reads.
"""

import runpy
from datetime import UTC, datetime
from importlib import resources
from pathlib import Path
from uuid import UUID

import pytest
from servers.daemon import find_java_17
from servers.maven import SERVERS, fetch_jars

from kit.connectors import reading
from kit.lakes import Delta, Iceberg, Lake, Task
from kit.needs import started
from rainband import UsageError, run_bolt
from rainband.formats import Parquet
from rainband.sinks import FileSink
from rainband.sources import DeltaSpout

pyspark = pytest.importorskip("pyspark.sql")
# PySpark leaves its sockets to the garbage collector.
pytestmark = pytest.mark.filterwarnings("ignore::ResourceWarning", "ignore::pytest.PytestUnraisableExceptionWarning")

JARS = (
    "org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:1.12.0",
    "io.delta:delta-spark_4.1_2.13:4.4.1",
    "org.xerial:sqlite-jdbc:3.50.3.0",
)
SETTINGS = {
    "spark.sql.extensions": "io.delta.sql.DeltaSparkSessionExtension,"
    "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
    "spark.sql.catalog.spark_catalog": "org.apache.spark.sql.delta.catalog.DeltaCatalog",
    "spark.driver.host": "127.0.0.1",
    "spark.driver.bindAddress": "127.0.0.1",
    "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
    "spark.ui.enabled": "false",
    "spark.sql.session.timeZone": "UTC",
    "spark.sql.shuffle.partitions": "1",
    "spark.sql.codegen.wholeStage": "false",
    "spark.databricks.delta.snapshotPartitions": "1",
}
# The tests that make a kind of table: by its types, keys, partitions, or the changes of its schema.
BORROWED = {
    "quick/test_lake_tables.py": (
        "keys_of_other", "takes_its_types", "a_partition_would", "by_transforms", "sql_keeps", "after_maintenance",
    ),
    "quick/test_lake_changes.py": (
        "new_keys", "model_states", "empty_values", "began_with_none", "by_time", "are_repaired", "follow_renamed",
        "with_booleans", "local_times", "few_manifests", "another_case", "no_column_can", "cannot_be_a_struct",
        "optional_keys", "reserved_iceberg", "rising_ids", "required_fields",
    ),
    "test_lakes.py": ("extreme_key", "nested_values", "nested_types", "types_of_sql"),
}  # fmt: skip

for file, parts in BORROWED.items():
    found = runpy.run_path(str(Path(__file__).parent / file))
    for part in parts:
        (name,) = [name for name in found if name.startswith("test_") and part in name]
        globals()[name] = found[name]


@pytest.fixture(scope="module")
def spark(tmp_path_factory):
    jars = started(lambda: fetch_jars(SERVERS / "spark-4.1-delta-4.4", *JARS))
    own_jars = resources.files("pyspark") / "jars" / "*"  # they go first, because Delta brings an older Jackson
    builder = pyspark.SparkSession.builder.master("local[1]").config(map=SETTINGS)
    builder.config("spark.sql.warehouse.dir", str(tmp_path_factory.mktemp("spark")))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("JAVA_HOME", str(Path(started(find_java_17)).parents[1]))
        patch.setenv("SPARK_LOCAL_IP", "127.0.0.1")
        session = builder.config("spark.driver.extraClassPath", f"{own_jars}:{jars}").getOrCreate()
    yield session
    session.stop()


@pytest.fixture(params=[Iceberg, Delta])
def lake(request, tmp_path):
    return request.param(tmp_path)


@pytest.fixture
def without_comparison():
    """For a test that leaves no table which Polars can read."""


@pytest.fixture(autouse=True)
def compared_afterwards(spark, monkeypatch, request):
    if "without_comparison" in request.fixturenames:
        yield
        return
    lakes, begin = [], Lake.__init__
    monkeypatch.setattr(Lake, "__init__", lambda *arguments: lakes.append(arguments[0]) or begin(*arguments))
    yield
    assert lakes
    for each in lakes:
        if (frame := each.frame()) is not None:
            place = each.place if each.name == "delta" else each.table().metadata_location
            assert comparable(to_arrow(spark.read.format(each.name).load(place))) == comparable(frame.to_arrow())


def to_arrow(frame):
    """PySpark's conversion fails for a null struct that has required fields, so Spark makes them optional first."""
    fields = frame.schema.toNullable().fields
    numbered = frame.toDF(*[f"c{at}" for at in range(len(fields))])  # the names would need quoting
    columns = [numbered[at].cast(field.dataType).alias(field.name) for at, field in enumerate(fields)]
    return numbered.select(columns).toArrow()


def comparable(table):
    def plain(value):
        if isinstance(value, dict):
            return {name: plain(part) for name, part in value.items()}
        if isinstance(value, list | tuple):
            return list(map(plain, value))
        if isinstance(value, datetime) and value.tzinfo:
            return value.astimezone(UTC)
        return str(value) if isinstance(value, UUID) else value

    return sorted([repr(plain(row)) for row in table.to_pylist()])


def test_other_types_and_names(lake):
    task, names = Task(lake.sink()), ["a,b;{}()=", "A.b", "ü`"]
    clock = datetime(2026, 3, 1, 12, 30).time()
    task.commit(" ".join(["id", "clock", "inner", *names]), [[1, clock, {"at": clock, "x.y": 1}, 1, 2, 3]])
    assert task.commit("id inner", [[2, {"a b,;{}()=": 1, "local": datetime(1500, 3, 1)}]]) == {}


def with_catalog(spark, lake):
    """A new session, because each keeps its catalogs open."""
    session, prefix = spark.newSession(), "spark.sql.catalog.default"
    session.conf.set(prefix, "org.apache.iceberg.spark.SparkCatalog")
    own = {"type": "jdbc", "uri": f"jdbc:sqlite:{lake.folder}/catalog.db", "warehouse": lake.place}
    for name, value in (own | {"cache-enabled": "false"}).items():
        session.conf.set(f"{prefix}.{name}", value)
    return session


def test_its_avro_files_are_refused_for_upserts_until_it_rewrites_them(spark, tmp_path):
    lake = Iceberg(tmp_path)
    Task(lake.sink(), "first").commit("id n", [[1, 0]])
    spark = with_catalog(spark, lake)
    spark.sql("SELECT 2L AS id, 0L AS n").writeTo("default.shop.orders").option("write-format", "avro").append()
    with pytest.raises(UsageError, match="Avro data files"):
        Task(lake.sink(key=["id"]), is_first_start=True)
    spark.sql("CALL default.system.rewrite_data_files('shop.orders', options => map('rewrite-all', 'true'))")
    Task(lake.sink(key=["id"]), is_first_start=True).commit("id n", [[2, 1]])
    assert lake.rows() == [(1, 0), (2, 1)]


def test_its_maintenance_is_no_loss_but_a_replaced_table_is(spark, lake):
    task = Task(lake.sink(key=["id"]))
    for number in range(3):
        task.commit("id n", [[number, 0]])
    if lake.name == "iceberg":
        spark, table = with_catalog(spark, lake), "default.shop.orders"
        spark.sql("CALL default.system.rewrite_data_files('shop.orders', options => map('rewrite-all', 'true'))")
        spark.sql("CALL default.system.expire_snapshots('shop.orders', TIMESTAMP '2100-01-01')")
    else:
        table, files = f"delta.`{lake.place}`", spark.read.format("delta").load(lake.place).repartition(1)
        files.write.option("dataChange", "false").format("delta").mode("overwrite").save(lake.place)
    task.commit("id n", [[1, 1]])
    assert (lake.rows(), task.reports) == ([(0, 0), (1, 1), (2, 0)], [])
    spark.sql(f"CREATE OR REPLACE TABLE {table} USING {lake.name} AS SELECT id, id AS n FROM range(10, 20)")
    task.commit("id n", [[1, 2]])
    assert "replaced or rolled back" in task.context.metrics.degraded


WRITTEN_BY_SPARK = {
    "iceberg": (Iceberg, "'write.delete.mode' = 'merge-on-read', 'write.update.mode' = 'merge-on-read'"),
    "deletion vectors": (Delta, "'delta.enableDeletionVectors' = true, 'delta.columnMapping.mode' = 'name'"),
    "change feed": (Delta, "'delta.enableChangeDataFeed' = true, 'delta.columnMapping.mode' = 'name'"),
}


@pytest.mark.parametrize("name", WRITTEN_BY_SPARK)
@pytest.mark.usefixtures("without_comparison")
def test_a_spout_reads_the_changes_that_it_makes(spark, name, tmp_path):
    kind, properties = WRITTEN_BY_SPARK[name]
    lake = kind(tmp_path)
    table = f"delta.`{lake.place}`"
    compaction = f"OPTIMIZE {table}"
    if kind is Iceberg:
        spark, table = with_catalog(spark, lake), "default.shop.orders"
        compaction = "CALL default.system.rewrite_data_files('shop.orders', options => map('rewrite-all', 'true'))"
    columns = "id BIGINT, zone STRING, item STRUCT<name: STRING>"
    spark.sql(f"CREATE TABLE {table} ({columns}) USING {lake.name} PARTITIONED BY (zone) TBLPROPERTIES ({properties})")
    spark.sql(f"INSERT INTO {table} SELECT id, 'Zoë', named_struct('name', 'tea') FROM range(0, 100, 1, 1)")
    spark.sql(f"DELETE FROM {table} WHERE id = 1")
    spark.sql(f"ALTER TABLE {table} RENAME COLUMN item.name TO title")
    tea = {"title": "tea"}
    with reading(lake.spout(follow=True, key=["id"])) as changes:
        assert changes.take(99) == [(n, "Zoë", tea, "snapshot") for n in range(100) if n != 1]
        spark.sql(f"DELETE FROM {table} WHERE id = 2")
        spark.sql(f"UPDATE {table} SET item.title = 'jam' WHERE id = 3")
        spark.sql(compaction)
        spark.sql(f"INSERT INTO {table} SELECT 100, NULL, NULL")
        assert changes.take(3) == [
            (2, "Zoë", tea, "delete"),
            (3, "Zoë", {"title": "jam"}, "update"),
            (100, None, None, "insert"),
        ]


def test_a_spout_refuses_its_mapping_by_id_and_its_shallow_clone(spark, tmp_path):
    lake, clone, mapped = Delta(tmp_path), tmp_path / "clone", tmp_path / "mapped"
    Task(lake.sink()).commit("id", [[1]])
    spark.sql(f"CREATE TABLE delta.`{clone}` SHALLOW CLONE delta.`{lake.place}`")
    spark.sql(f"CREATE TABLE delta.`{mapped}` (id INT) USING delta TBLPROPERTIES ('delta.columnMapping.mode' = 'id')")
    for path, words in (clone, "shallow clone"), (mapped, "mapping by id"):
        with pytest.raises(UsageError, match=words), reading(DeltaSpout(path)) as table:
            table.read()


@pytest.mark.usefixtures("without_comparison")
def test_it_reads_the_partitions_of_a_file_sink(spark, tmp_path):
    cities = ["München", "東京", "a/b %41", ""]
    sink = FileSink(tmp_path / "files", format=Parquet(), partition_by=["city"])
    run_bolt(sink, list(enumerate(cities)), fields=["id", "city"])
    rows = spark.read.parquet(str(tmp_path / "files")).sort("id").collect()
    assert [row.city for row in rows] == [*cities[:-1], None]
